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

func shortenTimers(net.Conn) error { return nil }

// setUserTimeout does nothing, because gRPC sets TCP_USER_TIMEOUT only on Linux.
func setUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
