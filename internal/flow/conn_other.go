//go:build !linux

package flow

import "syscall"

// setUserTimeout does nothing, because gRPC sets TCP_USER_TIMEOUT only on Linux.
func setUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
