//go:build !linux

package node

import "net"

// tcpSegmentCounts reports nothing on this system. A lossy link then shows only in the delays.
func tcpSegmentCounts(net.Conn) (counts segmentCounts, ok bool) { return counts, false }

func kernelReportsDuplicates() (reports, known bool) { return false, false }
