package netns

import "strconv"

// LimitBandwidth limits the link to a member to bytesPerSecond. Like a switch, the link queues packets for up to 200
// ms.
func (n *Network) LimitBandwidth(id string, bytesPerSecond int) error {
	return run("tc", "qdisc", "replace", "dev", n.hosts[id].bridgeLinkName, "root", "tbf", "rate", strconv.Itoa(bytesPerSecond)+"bps",
		"burst", "128k", "latency", "200ms")
}
