//go:build !linux

package node

import "net"

// tcpSegmentCounts reports nothing on this system. A lossy link then shows only in the delays.
func tcpSegmentCounts(net.Conn) (sent, lost uint32, ok bool) { return 0, 0, false }
