package plan

import (
	"slices"
	"time"

	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/ring"
)

const (
	// handoverInterval is the default time between two heartbeats of a node. The answer to each can request new handovers.
	handoverInterval = 200 * time.Millisecond
	// minSlotDuration is the least time for which a move keeps its slot, apart from the waits for its two decisions.
	minSlotDuration = 100 * time.Millisecond
)

// EstimateDuration estimates how long moves take, under the limits of in and the present client load. copyCost counts
// against the rate for each snapshot. The slowest of four things sets the time:
//
//   - The rate of each primary.
//   - The CPU time of each node that sends or receives. Beside clients, moves get its cpuShare.
//   - The slots for moves. A move keeps its slot for two decisions.
//   - The handovers of the primaries whose copies leave.
//
// Each plan moves one copy of a partition, and adds the time until the next one is due.
func (m *Moves) EstimateDuration(
	in *Input, moves []Move, copyCost uint64, cpuShare func(ring.NodeID) float64,
) time.Duration {
	if len(moves) == 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	clients := m.hasClients
	apart := idleBatchInterval
	if clients {
		apart = m.busyBatchInterval()
	}
	var bytes, work, sent, received, handovers nodeTotals
	var copies, parts, all uint64
	plans, ofPartition := 1, map[ring.PartitionID]int{}
	limits, rate := newMoveSlots(in, clients), in.Rebalance.GetNodeBytesPerSecond()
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
		own, charged := uint64(limits.partsOf(mv.Partition)), mv.Bytes+copyCost
		if m.sendsFromLog(primary.Node, mv.Partition) {
			charged = mv.Bytes
		}
		copies, parts, all = copies+1, parts+own, all+charged
		bytes.add(primary.Node, charged)
		for _, node := range [...]ring.NodeID{primary.Node, mv.To.Node} {
			cores := m.firstReportedCPUQuota(node, primary.Node)
			if clients {
				cores *= cpuShare(node) * m.ownCPUPart(primary.Node)
			}
			work.add(node, uint64(float64(mv.Bytes+movecost.CopyCPUBytes)/cores))
		}
		sent.add(primary.Node, own)
		received.add(mv.To.Node, own)
	}
	ofNode := uint64(limits.maxPartsPerNodeFor(priorityBalance))
	rounds := max(max(sent.highest, received.highest)/ofNode, parts/uint64(limits.maxPartsInCluster))
	// A node sends only while one of its moves has a slot.
	senders := min(uint64(limits.maxPartsInCluster), uint64(len(received.byNode))*ofNode) * copies / max(parts, 1)
	return time.Duration(plans)*minReplanInterval + max(
		time.Duration(float64(max(bytes.highest, all/max(senders, 1)))/float64(rate)*float64(time.Second)),
		movecost.CPUTime(work.highest),
		time.Duration(rounds)*(2*apart+minSlotDuration),
		time.Duration(handovers.highest/maxHandoversPerNode)*handoverInterval,
	)
}

// sendsFromLog reports whether a new copy needs no snapshot. The caller must hold mu.
func (m *Moves) sendsFromLog(primary ring.NodeID, id ring.PartitionID) bool {
	n := m.nodes[primary]
	if n != nil && m.hasClients {
		return slices.Contains(n.shortLogPartitions, uint32(id))
	}
	return n != nil && slices.Contains(n.fullLogPartitions, uint32(id))
}

// firstReportedCPUQuota returns the CPU quota of the first of the nodes that has reported one, at most 1. The caller must hold mu.
func (m *Moves) firstReportedCPUQuota(nodes ...ring.NodeID) float64 {
	for _, id := range nodes {
		if n := m.nodes[id]; n != nil && n.times.delays.GetMillicores() > 0 {
			return min(float64(n.times.delays.GetMillicores())/1000, 1)
		}
	}
	return 1
}

// nodeTotals sums a figure for each node, and keeps the highest sum.
type nodeTotals struct {
	byNode  map[ring.NodeID]uint64
	highest uint64
}

func (t *nodeTotals) add(node ring.NodeID, n uint64) {
	if t.byNode == nil {
		t.byNode = map[ring.NodeID]uint64{}
	}
	t.byNode[node] += n
	t.highest = max(t.highest, t.byNode[node])
}
