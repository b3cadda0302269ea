package liveness

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// growth is a change of a busy cluster.
type growth struct {
	from, to   int // nodes
	partitions uint32
	load       float64 // part of the nodes' time, in the smaller one of the two clusters
	link       float64 // bytes a second to each new node; 0: any number
	empty      bool    // the partitions have nearly no data
	dies       bool    // the nodes that leave have failed
}

func (g growth) String() string {
	return fmt.Sprintf("%d to %d nodes,%d partitions,load %v,link %v,dies %v", g.from, g.to, g.partitions, g.load, g.link, g.dies)
}

// growthResult is what clients have seen before and during a growth.
type growthResult struct {
	before, during, after clientPhase
	served                time.Duration // the time until each new node was a primary
}

// run runs the growth, for at most ten minutes. off, unless nil, switches a mechanism off.
func (g growth) run(t *testing.T, off func(*world)) (r growthResult) {
	w := newBusyWorld(g.from, g.partitions, g.load*min(float64(g.to)/float64(g.from), 1))
	if g.empty {
		w.capacity.copyBytes = 1 << 10
	}
	if off != nil {
		off(w)
	}
	w.pass(15 * time.Second)
	r.before = w.capacity.next()
	var joiners []ring.NodeID
	for range g.to - g.from {
		id := w.addNode().id
		joiners = append(joiners, id)
		if g.link > 0 {
			w.capacity.links[id] = g.link
		}
	}
	for _, n := range w.nodes[g.to:] {
		w.must(statetest.StartCommand(&kringv1.Operation{Kind: state.OpDrain, NodeId: string(n.id)}, ""))
		n.runs = !g.dies
	}
	for began := w.now; w.now.Sub(began) < 10*time.Minute; {
		w.step()
		for primaries := w.primaries(); len(joiners) > 0 && primaries[joiners[0]] > 0; {
			joiners, r.served = joiners[1:], w.now.Sub(began)
		}
		if w.idle() && len(w.state.Control().Open) == 0 {
			break
		}
	}
	r.during = w.capacity.next()
	w.pass(3 * time.Second)
	r.after = w.capacity.next()
	w.verify(t)
	t.Logf("took %.1f s; p99 %.0f, %.0f and %.0f ms, at most %.0f; %.0f failed; longest move %v; all joiners serve after %v", r.during.seconds,
		1e3*r.before.p99(), 1e3*r.during.p99(), 1e3*r.after.p99(), 1e3*r.during.worstP99, r.during.failed, r.during.longestMove, r.served)
	return r
}

var narrow = growth{from: 5, to: 6, partitions: 64, load: 0.3, link: 3 << 20}

func TestBusyClusterChanges(t *testing.T) {
	slowtest.Mark(t)
	for g, most := range map[growth]time.Duration{
		{from: 3, to: 6, partitions: 64, load: 0.5}:                27 * time.Second,
		{from: 3, to: 6, partitions: 64, load: 0.85}:               25 * time.Second,
		{from: 3, to: 6, partitions: 64, load: 0.98}:               35 * time.Second,
		{from: 3, to: 6, partitions: 512, load: 0.8}:               35 * time.Second,
		{from: 3, to: 4, partitions: 64, load: 0.8}:                26 * time.Second,
		{from: 6, to: 3, partitions: 64, load: 0.7}:                60 * time.Second,
		{from: 6, to: 5, partitions: 64, load: 0.7, dies: true}:    25 * time.Second,
		{from: 5, to: 6, partitions: 64, load: 0.8, link: 3 << 20}: 75 * time.Second,
		narrow: 75 * time.Second,
	} {
		t.Run(g.String(), func(t *testing.T) {
			r := g.run(t, nil)
			require.Zero(t, r.during.failed)
			require.Less(t, r.during.seconds, most.Seconds())
			firstCopies := 4 * time.Second
			if g.link > 0 { // four copies of 5 MiB share the link
				firstCopies = 10 * time.Second
			}
			require.Less(t, r.served, firstCopies, "each joiner is a primary from its first copies on")
		})
	}
}

// The nodes that stay must receive all copies, and they get more requests. So they should not send most of the copies too.
func TestDrainingNodesSendMostCopies(t *testing.T) {
	sent := growth{from: 6, to: 3, partitions: 64, load: 0.7}.run(t, nil).during.sent
	ids := slices.Sorted(maps.Keys(sent))
	require.Len(t, ids, 6)
	require.Greater(t, sent[ids[3]]+sent[ids[4]]+sent[ids[5]], sent[ids[0]]+sent[ids[1]]+sent[ids[2]])
}

// A plan moves one copy of each partition, and these joiners need more.
func TestSlowJoinerDoesNotHoldUpTheNextPlan(t *testing.T) {
	w := newBusyWorld(3, 64, 0)
	slow, fast := w.addNode().id, w.addNode().id
	w.addNode()
	w.capacity.links[slow] = 1 << 20
	w.pass(20 * time.Second)
	copies := map[ring.NodeID]int{}
	for _, p := range w.table().Partitions {
		for _, r := range p.InSync {
			copies[r.Node]++
		}
	}
	require.Less(t, copies[slow], 10)
	require.Greater(t, copies[fast], 64/3+3)
}

func TestOverloadedClusterGetsItsCure(t *testing.T) {
	r := growth{from: 3, to: 6, partitions: 64, load: 1.3}.run(t, nil)
	require.Positive(t, r.before.failed)
	require.Less(t, r.during.seconds, 30.0)
	require.Zero(t, r.after.failed)
}

// Each mechanism that slows moves down must prevent over a quarter of some harm.
// The window of a joiner's entries has its ablation in package replica.
func TestAblationsOfMoves(t *testing.T) {
	slowtest.Mark(t)
	small := growth{from: 3, to: 6, partitions: 512, load: 0.75}
	worst := func(r growthResult) float64 { return r.during.worstP99 }
	took, p99 := func(r growthResult) float64 { return r.during.seconds }, func(r growthResult) float64 { return r.during.p99() }
	input := func(change func(*plan.Input)) func(*world) { return func(w *world) { w.tamper = change } }
	with := map[growth]growthResult{} // all mechanisms
	for name, c := range map[string]struct {
		growth
		off  func(*world)
		harm func(growthResult) float64
	}{
		"few moves at once":       {narrow, input(func(in *plan.Input) { in.HasClients = false }), p99},
		"batches of small copies": {growth{from: 3, to: 6, partitions: 512, load: 0.3, empty: true}, input(func(in *plan.Input) { in.Measured = nil }), took},
		"gathered decisions":      {small, func(w *world) { w.capacity.ungathered = true }, p99},
		"the share of CPU time":   {small, func(w *world) { w.capacity.unpaced = true }, worst},
	} {
		t.Run(name, func(t *testing.T) {
			if _, known := with[c.growth]; !known {
				with[c.growth] = c.run(t, nil)
			}
			require.Less(t, c.harm(with[c.growth]), 0.75*c.harm(c.run(t, c.off)))
		})
	}
}
