package node

import (
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/system"
)

// kernelReportsDuplicates reads the setting of this host. known is false if the node cannot read it.
func kernelReportsDuplicates() (reports, known bool) {
	if system.Simulated() != nil {
		return false, false
	}
	text, err := os.ReadFile("/proc/sys/net/ipv4/tcp_dsack") // applies to IPv6 too
	return err == nil && strings.TrimSpace(string(text)) != "0", err == nil
}

// tcpSegmentCounts returns false if the connection is closed.
func tcpSegmentCounts(conn net.Conn) (counts segmentCounts, ok bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return counts, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return counts, false
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if closed != nil || err != nil {
		return counts, false
	}
	const optionSACK = 2 // TCPI_OPT_SACK
	return segmentCounts{
		sent: info.Data_segs_out, retransmitted: info.Total_retrans, duplicates: info.Dsack_dups,
		hasSACK: info.Options&optionSACK != 0,
	}, true
}
