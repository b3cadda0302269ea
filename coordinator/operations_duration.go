package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// leastDuration returns how long moves take at least under limits. t has the primaries, which send in parallel. Two things
// bound the time: the rate of each sender, and the number of transfers at once. A transfer keeps its place for two
// decisions, which are apart from each other.
func leastDuration(moves []plan.Move, t *ring.Table, limits *kringv1.Rebalance, apart time.Duration) time.Duration {
	bytes, sent, received := map[ring.NodeID]uint64{}, map[ring.NodeID]uint32{}, map[ring.NodeID]uint32{}
	var mostBytes uint64
	var mostCopies, copies uint32
	for i := range moves {
		m := &moves[i]
		if m.To.IsZero() {
			continue
		}
		from := t.Partitions[m.Partition].Primary.Node
		bytes[from] += m.Bytes + movecost.Copy
		sent[from]++
		received[m.To.Node]++
		copies++
		mostBytes, mostCopies = max(mostBytes, bytes[from]), max(mostCopies, sent[from], received[m.To.Node])
	}
	rounds := max(mostCopies/limits.GetTransfersPerNode(), copies/limits.GetTransfers())
	byRate := time.Duration(plan.EtaMillis(mostBytes, limits.GetNodeBytesPerSecond())) * time.Millisecond
	return max(byRate, time.Duration(rounds)*2*apart)
}
