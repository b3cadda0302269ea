package netns

import "strconv"

// Narrow limits the link to a member to bytesPerSecond. Like a switch, the link queues packets for up to 200 ms.
func (n *Network) Narrow(id string, bytesPerSecond int) error {
	return run("tc", "qdisc", "replace", "dev", n.hosts[id].outside, "root", "tbf", "rate", strconv.Itoa(bytesPerSecond)+"bps",
		"burst", "128k", "latency", "200ms")
}
