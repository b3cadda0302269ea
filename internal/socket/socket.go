// Package socket tells whether the other side of a connection has left, without reading from the connection.
//
// A peer that closes its connection looks like one that has only finished sending. The two differ once data reaches them:
// the first answers with a reset. So a server that wants to know writes something, and then asks Broken.
package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// TCPConnOf returns the socket below a connection and its layers, or nil.
func TCPConnOf(c net.Conn) *net.TCPConn {
	switch c := c.(type) {
	case *net.TCPConn:
		return c
	case interface{ NetConn() net.Conn }:
		return TCPConnOf(c.NetConn())
	}
	return nil
}

// Broken reports whether the peer has reset the connection, or the socket is closed. It is false for nil.
func Broken(socket *net.TCPConn) bool { return checkFD(socket, broken) }

func broken(fd int) bool {
	_, err := unix.Getpeername(fd)
	return err != nil
}

// AwaitBroken returns nil once the peer has reset the connection. It counts as a read, so the read deadline ends it.
func AwaitBroken(socket *net.TCPConn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool { return broken(int(fd)) })
}

// Readable reports whether a read would return at once. It is false for nil.
func Readable(socket *net.TCPConn) bool { return pollEvent(socket, unix.POLLIN) }

// Writable reports whether a short write would return at once. It is false for nil.
func Writable(socket *net.TCPConn) bool { return pollEvent(socket, unix.POLLOUT) }

// PeerClosed reports whether the end of the peer's data has arrived, also behind data that is unread. It is false for nil.
func PeerClosed(socket *net.TCPConn) bool { return pollEvent(socket, pollPeerClosed) }

func pollEvent(socket *net.TCPConn, event int16) bool {
	return checkFD(socket, func(fd int) bool {
		for {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: event}}, 0)
			if err != unix.EINTR {
				return ready > 0
			}
		}
	})
}

// checkFD returns the answer of question. It is true for a closed socket.
func checkFD(socket *net.TCPConn, question func(fd int) bool) (yes bool) {
	if socket == nil {
		return false
	}
	raw, err := socket.SyscallConn()
	return err != nil || raw.Control(func(fd uintptr) { yes = question(int(fd)) }) != nil || yes
}
