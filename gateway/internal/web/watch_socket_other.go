//go:build !linux

package web

import "net"

// On other systems, only the size of the send buffer bounds what a socket holds.

func limitUnsent(*net.TCPConn, int) error { return nil }

func awaitSent(*net.TCPConn) error { return nil }
