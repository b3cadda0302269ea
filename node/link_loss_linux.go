package node

import (
	"net"

	"golang.org/x/sys/unix"
)

// tcpSegmentCounts returns how many TCP segments with data a connection has sent, and how many of them were lost. A retransmission that the
// receiver reports as a duplicate does not count: a busy receiver causes those too. ok is false if the connection is closed.
func tcpSegmentCounts(conn net.Conn) (sent, lost uint32, ok bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, 0, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, 0, false
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if closed != nil || err != nil {
		return 0, 0, false
	}
	return info.Data_segs_out, info.Total_retrans - info.Dsack_dups, true
}
