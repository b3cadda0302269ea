package plan

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// handoversEvery is the default time between two heartbeats of a node. The answer to each can request new handovers.
const handoversEvery = 200 * time.Millisecond

// LeastDuration returns how long moves take at least, under the limits of in and the present client load. copyCost counts against
// the rate for each copy. The slowest of three things sets the time:
//
//   - The rate of each primary, which starts slowly while there are clients.
//   - The places for moves. A move keeps its place for two decisions.
//   - The handovers of a draining node.
func (m *Moves) LeastDuration(in *Input, moves []Move, copyCost uint64) time.Duration {
	m.mu.Lock()
	clients := m.throttle.watching
	m.mu.Unlock()
	apart, share := gatherFor, 1.0
	if clients {
		apart, share = GatherForClients, throttleBegin
	}
	var bytes, sent, received, handovers busiest
	var parts uint64
	for i := range moves {
		mv := &moves[i]
		primary := in.Table.Partitions[mv.Partition].Primary
		if mv.From == primary && mv.Reason == ring.ReasonDrain {
			handovers.add(primary.Node, 1)
		}
		if mv.To.IsZero() {
			continue
		}
		own := uint64(in.parts(mv.Partition))
		parts += own
		bytes.add(primary.Node, mv.Bytes+copyCost)
		sent.add(primary.Node, own)
		received.add(mv.To.Node, own)
	}
	places := newSlots(in, clients)
	rounds := max(max(sent.most, received.most)/uint64(places.ofNode(rankLevel)), parts/uint64(places.all))
	return max(
		sendingTime(bytes.most, in.Rebalance.GetNodeBytesPerSecond(), share),
		time.Duration(rounds)*2*apart,
		time.Duration(handovers.most/maxHandoversOfNode)*handoversEvery,
	)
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
