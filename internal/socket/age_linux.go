package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Age returns how long ago the last data has arrived, to a few milliseconds. It is 0 if that is not known.
func Age(socket *net.TCPConn) time.Duration {
	return time.Duration(info(socket).Last_data_recv) * time.Millisecond
}

// Quiet is Age for the data of both directions.
func Quiet(socket *net.TCPConn) time.Duration {
	i := info(socket)
	return time.Duration(min(i.Last_data_recv, i.Last_data_sent)) * time.Millisecond
}

func info(socket *net.TCPConn) (i unix.TCPInfo) {
	ask(socket, func(fd int) bool {
		found, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			i = *found
		}
		return err == nil
	})
	return i
}
