package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Age returns how long ago the last data has arrived, to a few milliseconds. It is 0 if that is not known.
func Age(socket *net.TCPConn) (age time.Duration) {
	ask(socket, func(fd int) bool {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			age = time.Duration(info.Last_data_recv) * time.Millisecond
		}
		return err == nil
	})
	return age
}
