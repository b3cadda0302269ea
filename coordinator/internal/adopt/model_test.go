package adopt

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// decisions models how nodes learn of the configurations of one partition. A node may miss any of them, unless the
// protocol requires that it knows one.
type decisions struct {
	rng   *rand.Rand
	nodes []ring.NodeID
	now   ring.Partition
	// opened is the newest epoch under which a write may have been acknowledged. All in-sync replicas had promised it.
	opened ring.Epoch
	knows  map[ring.NodeID]ring.Partition // newest promise of each node
	deaf   map[ring.NodeID]bool           // nodes that learn nothing more
}

func (d *decisions) know(p *ring.Partition, replicas ...ring.Replica) bool {
	return !slices.ContainsFunc(replicas, func(r ring.Replica) bool { return d.knows[r.Node].Epoch < p.Epoch })
}

func (d *decisions) step() {
	next := d.now.Clone()
	next.Epoch++
	pick := func(set []ring.Replica) ring.Replica { return set[d.rng.IntN(len(set))] }
	gone := func(set []ring.Replica, r ring.Replica) []ring.Replica {
		return slices.DeleteFunc(set, func(o ring.Replica) bool { return o == r })
	}
	switch d.rng.IntN(10) {
	case 0: // another replica replaces a failed primary
		next.Primary = pick(next.InSync)
	case 1: // a replica leaves the in-sync set, and may join again
		if len(next.InSync) <= 2 {
			return
		}
		out := pick(next.InSync)
		next.InSync = gone(next.InSync, out)
		if next.Primary == out {
			next.Primary = pick(next.InSync)
		}
		if d.rng.IntN(2) == 0 {
			next.Joining = append(next.Joining, out)
		}
	case 2: // a node starts to join
		r := copyOf(d.nodes[d.rng.IntN(len(d.nodes))])
		if next.IsInSync(r) || next.IsJoining(r) {
			return
		}
		next.Joining = append(next.Joining, r)
	case 3: // a joiner that knows the primary's epoch enters the in-sync set, perhaps while a dead replica leaves it
		if len(next.Joining) == 0 {
			return
		}
		in := pick(next.Joining)
		if !d.know(&d.now, in, d.now.Primary) {
			return
		}
		next.Joining, next.InSync = gone(next.Joining, in), append(next.InSync, in)
		if out := pick(next.InSync); out != in && out != next.Primary {
			next.InSync = gone(next.InSync, out)
		}
	default: // a current or former replica learns of the configuration
		r := d.nodes[d.rng.IntN(len(d.nodes))]
		if d.deaf[r] {
			return
		}
		if known, met := d.knows[r]; met || d.now.IsInSync(copyOf(r)) || d.now.IsJoining(copyOf(r)) {
			if known.Epoch < d.now.Epoch {
				d.knows[r] = d.now.Clone()
			}
		}
		if d.know(&d.now, d.now.InSync...) {
			d.opened = d.now.Epoch
		}
		return
	}
	d.now = next
}

// TestWhateverWasAcknowledgedIsFound first asks only the three nodes of an old backup, and then the nodes to which
// these lead. Nodes may have missed any decision since the backup. Even so, the configuration found must not be older
// than the newest under which a write may have been acknowledged.
func TestWhateverWasAcknowledgedIsFound(t *testing.T) {
	slowtest.Mark(t)
	var nodes []ring.NodeID
	for i := range 8 {
		nodes = append(nodes, ring.NodeID(fmt.Sprintf("n%d", i+1)))
	}
	runsOnUnknownNodes := 0
	for seed := range uint64(20000) {
		first := configured(0, 1, "n1", "n2", "n3")
		d := &decisions{
			rng: rand.New(rand.NewPCG(seed, 1)), nodes: nodes, now: first, opened: 1,
			knows: map[ring.NodeID]ring.Partition{"n1": first, "n2": first, "n3": first}, deaf: map[ring.NodeID]bool{},
		}
		for range d.rng.IntN(200) {
			if d.rng.IntN(30) == 0 {
				d.deaf[nodes[d.rng.IntN(3)]] = true
			}
			d.step()
		}
		base := old()
		base.Settings.Partitions, base.Partitions = 1, []ring.Partition{first}
		e := &Evidence{ClusterID: "k", BaseTable: base, records: map[ring.NodeID]*Records{}}
		f := e.Reconcile()
		for ; len(f.AwaitedNodes) > 0; f = e.Reconcile() {
			for _, id := range f.AwaitedNodes {
				e.records[id] = &Records{clusterID: "k", member: memberOf(id)}
				if known, met := d.knows[id]; met {
					e.records[id].configurations = []ring.Partition{known.Clone()}
				}
			}
		}
		require.True(t, f.Ready(), "seed %d: %v", seed, f.conflicts)
		require.GreaterOrEqual(t, f.Table.Partitions[0].Epoch, d.opened, "seed %d: now %+v", seed, d.now)
		if !slices.ContainsFunc(d.now.InSync, func(r ring.Replica) bool { return base.Member(r.Node) != nil }) {
			runsOnUnknownNodes++
		}
	}
	require.Greater(t, runsOnUnknownNodes, 100, "in few runs did all copies come to nodes that the backup does not know")
}
