package web

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent makes a socket writable only while it holds less than so many unsent bytes.
func limitUnsent(socket *net.TCPConn, bytes int) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var refusal error
	err = raw.Control(func(fd uintptr) {
		refusal = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
	return errors.Join(err, refusal)
}

// awaitSent waits until a socket is writable, or its write deadline passes. A write alone does not wait for that: the kernel
// first fills the last segment, of up to 64 KiB. socket may be nil.
func awaitSent(socket *net.TCPConn) error {
	if socket == nil {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Write(func(fd uintptr) bool {
		// A poll that finds no room also makes the kernel wake Go's poller later. After an error, the next write waits.
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
		return ready > 0 || err != nil
	})
}
