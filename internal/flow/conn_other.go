//go:build !linux

package flow

import (
	"net"
	"syscall"
)

// QuickAcks is false, because only Linux has the socket option.
func QuickAcks() bool { return false }

// ExpectQuickAcks does nothing on this system.
func ExpectQuickAcks(net.Conn) error { return nil }

// setOptions does nothing, because gRPC sets TCP_USER_TIMEOUT only on Linux.
func setOptions(_, _ string, _ syscall.RawConn) error { return nil }
