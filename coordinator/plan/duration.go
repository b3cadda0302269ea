package plan

import (
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

const (
	// handoversEvery is the default time between two heartbeats of a node. The answer to each can request new handovers.
	handoversEvery = 200 * time.Millisecond
	// A node with one core sends or receives about coreRate bytes a second, if the values have 1 KiB. Beside clients, moves get
	// partBesideClients of that.
	coreRate, partBesideClients = 100 << 20, 0.4
	// roundTakes is the least time for which a move keeps its slot, apart from the waits for its two decisions.
	roundTakes = 100 * time.Millisecond
)

// LeastDuration estimates how long moves take, under the limits of in and the present client load. The name is released: the result is
// no bound. copyCost counts against the rate for each snapshot. The slowest of four things sets the time:
//
//   - The rate of each primary, which starts slowly while there are clients.
//   - The CPU time of each node that sends or receives.
//   - The slots for moves. A move keeps its slot for two decisions.
//   - The handovers of the primaries whose copies leave.
//
// Each plan moves one copy of a partition, and adds the time until the next one is due.
func (m *Moves) LeastDuration(in *Input, moves []Move, copyCost uint64) time.Duration {
	if len(moves) == 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	clients := m.throttle.watching
	apart, share, speed := gatherFor, 1.0, float64(coreRate)
	if clients {
		apart, share, speed = GatherForClients, throttleBegin, speed*partBesideClients
	}
	var bytes, work, sent, received, handovers busiest
	var copies, parts, all uint64
	plans, ofPartition := 1, map[ring.PartitionID]int{}
	for i := range moves {
		mv := &moves[i]
		primary := in.Table.Partitions[mv.Partition].Primary
		if mv.From == primary {
			handovers.add(primary.Node, 1)
		}
		if mv.To.IsZero() {
			continue
		}
		ofPartition[mv.Partition]++
		plans = max(plans, ofPartition[mv.Partition])
		own, cost := uint64(in.parts(mv.Partition)), mv.Bytes+copyCost
		charged := cost
		if m.sendsFromLog(primary.Node, mv.Partition) {
			charged = mv.Bytes
		}
		copies, parts, all = copies+1, parts+own, all+charged
		bytes.add(primary.Node, charged)
		for _, node := range [...]ring.NodeID{primary.Node, mv.To.Node} {
			work.add(node, uint64(float64(cost)/m.coresOf(node, primary.Node)))
		}
		sent.add(primary.Node, own)
		received.add(mv.To.Node, own)
	}
	limits, rate := newSlots(in, clients), in.Rebalance.GetNodeBytesPerSecond()
	ofNode := uint64(limits.ofNode(rankLevel, m.throttle.light && parts == copies))
	rounds := max(max(sent.most, received.most)/ofNode, parts/uint64(limits.all))
	// A node sends only while one of its moves has a slot.
	senders := min(uint64(limits.all), uint64(len(received.of))*ofNode) * copies / max(parts, 1)
	return time.Duration(plans)*replanEvery + max(
		sendingTime(max(bytes.most, all/max(senders, 1)), rate, share),
		time.Duration(float64(work.most)/speed*float64(time.Second)),
		time.Duration(rounds)*(2*apart+roundTakes),
		time.Duration(handovers.most/maxHandoversOfNode)*handoversEvery,
	)
}

// sendsFromLog reports whether a new copy needs no snapshot. The caller must hold mu.
func (m *Moves) sendsFromLog(primary ring.NodeID, id ring.PartitionID) bool {
	n := m.nodes[primary]
	if n != nil && m.throttle.watching {
		return slices.Contains(n.shortLogs, uint32(id))
	}
	return n != nil && slices.Contains(n.wholeLogs, uint32(id))
}

// coresOf returns the CPU quota of the first of the nodes that has reported one, at most 1. The caller must hold mu.
func (m *Moves) coresOf(nodes ...ring.NodeID) float64 {
	for _, id := range nodes {
		if n := m.nodes[id]; n != nil && n.times.delays.GetMillicores() > 0 {
			return min(float64(n.times.delays.GetMillicores())/1000, 1)
		}
	}
	return 1
}

// sendingTime returns how long bytes take if the share of the rate doubles at each step of the throttle.
func sendingTime(bytes, rate uint64, share float64) (took time.Duration) {
	left := float64(bytes) / float64(rate) * float64(time.Second) // at the full rate
	for ; share < 1 && left > share*float64(throttleEvery); share *= 2 {
		left, took = left-share*float64(throttleEvery), took+throttleEvery
	}
	return took + time.Duration(left/min(share, 1))
}

// busiest sums a figure for each node, and keeps the highest sum.
type busiest struct {
	of   map[ring.NodeID]uint64
	most uint64
}

func (b *busiest) add(node ring.NodeID, n uint64) {
	if b.of == nil {
		b.of = map[ring.NodeID]uint64{}
	}
	b.of[node] += n
	b.most = max(b.most, b.of[node])
}
