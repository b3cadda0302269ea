package flow

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/proto/codec"
)

// setUserTimeout makes the kernel close a connection whose data stays unacknowledged. gRPC sets this option only on a bare
// *net.TCPConn. Without it, a connection to a lost host would stay open until a keepalive ping fails, 10 s later.
func setUserTimeout(_, _ string, raw syscall.RawConn) (err error) {
	closed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(codec.KeepaliveTimeout.Milliseconds()))
	})
	return errors.Join(closed, os.NewSyscallError("setsockopt TCP_USER_TIMEOUT", err))
}
