package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// SinceLastReceive returns how long ago the last data has arrived, to a few milliseconds. It is 0 if that is not known.
func SinceLastReceive(socket *net.TCPConn) time.Duration {
	return time.Duration(tcpInfo(socket).Last_data_recv) * time.Millisecond
}

// Capacity returns how many bytes TCP expects to deliver within span. It is 0 if that is not known, or if data already
// waits for the link. Kernels acknowledge data without their processes, so a busy peer does not lower it.
func Capacity(socket *net.TCPConn, span time.Duration) int64 {
	i := tcpInfo(socket)
	if i.Rtt == 0 || i.Notsent_bytes > 0 {
		return 0
	}
	return int64(i.Snd_cwnd) * int64(i.Snd_mss) * span.Microseconds() / int64(i.Rtt)
}

// idleTime is IdleTime for a reader that has dealt with so many bytes.
func idleTime(socket *net.TCPConn, done uint64) time.Duration {
	i := tcpInfo(socket)
	if i.Bytes_received > done {
		return 0
	}
	return time.Duration(i.Last_data_sent) * time.Millisecond
}

func tcpInfo(socket *net.TCPConn) (i unix.TCPInfo) {
	checkFD(socket, func(fd int) bool {
		found, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			i = *found
		}
		return err == nil
	})
	return i
}
