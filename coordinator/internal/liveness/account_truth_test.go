package liveness

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// auditor compares the figures of each operation with the copies on the disks. It does not read the stored moves.
type auditor struct {
	*world
	before   *ring.Table
	underWay map[moveKey]bool // new copies that have not been in sync yet
	replaced map[moveKey]bool // copies that have left their partitions while they were in sync
	records  map[uint64]*operationRecord
}

// operationRecord is what has happened during one operation.
type operationRecord struct {
	copies  map[moveKey]bool // the new copies that were joining
	percent int              // at the last step, or 0 for a new leader
	closed  bool
}

func (a *auditor) observe() {
	t := a.table()
	for i := range t.Partitions {
		old, p := &a.before.Partitions[i], &t.Partitions[i]
		for _, r := range plan.Without(slices.Concat(p.InSync, p.Joining), slices.Concat(old.InSync, old.Joining)...) {
			a.underWay[moveKey{p.ID, r}] = true
		}
		for _, r := range plan.Without(old.InSync, slices.Concat(p.InSync, p.Joining)...) {
			a.replaced[moveKey{p.ID, r}] = true
		}
	}
	for _, op := range a.state.Operations.List {
		if a.records[op.GetId()] == nil {
			a.records[op.GetId()] = &operationRecord{copies: map[moveKey]bool{}}
		}
		if record := a.records[op.GetId()]; !record.closed {
			for key := range a.underWay {
				record.copies[key] = true
			}
			a.check(op, record)
		}
	}
	for key := range a.underWay {
		if !t.Partitions[key.partition].IsJoining(key.replica) {
			delete(a.underWay, key)
		}
	}
	a.before = t
}

func (a *auditor) check(op *kringv1.Operation, record *operationRecord) {
	most, least := 0, 0
	for key := range record.copies {
		p, n := &a.table().Partitions[key.partition], a.live(key.replica)
		holds := n != nil && p.IsInSync(key.replica) && n.copies[p.ID].stored
		if holds || a.replaced[key] {
			most++
		}
		if holds && op.GetKind() == state.OpJoin && string(n.id) == op.GetNodeId() {
			least++
		}
	}
	p := a.remaining().Progress(op)
	shown := p.GetOperation()
	moved, total := int(shown.GetMoved().GetCopies()), int(shown.GetCopiesTotal())
	if moved < least || moved > most {
		a.bad("%s has moved %d copies, and the disks show %d to %d", state.Describe(op), moved, least, most)
	}
	record.closed = state.Ended(op)
	if record.closed {
		return
	}
	if moved+int(p.GetCopiesLeft()) != total {
		a.bad("%s has moved %d of %d copies, and %d are left", state.Describe(op), moved, total, p.GetCopiesLeft())
	}
	percent := min(int(math.Round(100*float64(moved)/float64(max(total, 1)))), 99) // all copies have the same size
	if percent < record.percent && !strings.Contains(shown.GetMessage(), "progress fell") {
		a.bad("%s falls from %d%% to %d%%, and says %q",
			state.Describe(op), record.percent, percent, shown.GetMessage())
	}
	record.percent = percent
}

// interrupt lets an operator or a fault change the cluster.
func (a *auditor) interrupt() {
	n, open := a.nodes[a.random.IntN(len(a.nodes))], a.state.Control().Open
	start := func(op *kringv1.Operation) {
		op.NodeId = string(n.id)
		a.note("%s: %v", state.Describe(op), a.apply(statetest.StartCommand(op, "")).Err)
	}
	switch a.random.IntN(10) {
	case 0, 1:
		a.note("%s joins", a.addNode().id)
	case 2:
		start(&kringv1.Operation{Kind: []kringv1.OperationKind{state.OpDrain, state.OpRemove}[a.random.IntN(2)]})
	case 3:
		start(&kringv1.Operation{Kind: state.OpWeight, Weight: 50 << a.random.IntN(3)})
	case 4:
		start(&kringv1.Operation{Kind: state.OpReplace, OtherNodeId: fmt.Sprint("n", a.named()+1)})
		a.addNode()
	case 5, 6:
		if a.failing() == 0 {
			n = []*node{n, a.last()}[a.random.IntN(2)]
			n.runs = false
			a.note("%s fails", n.id)
		}
	case 7:
		a.healAll()
	case 8:
		if len(open) > 0 {
			id := open[a.random.IntN(len(open))].GetId()
			a.note("cancel of %d: %v", id, a.apply(statetest.OpChangeCommand(id, state.OpCanceled, "")).Err)
		}
	case 9:
		a.note("a new leader")
		a.newLeader()
		for _, record := range a.records {
			record.percent = 0
		}
	}
}

func (w *world) healAll() {
	for _, n := range w.nodes {
		w.heal(n)
	}
}

// TestAccountsFollowTheTruth checks every operation at every step, while others begin, nodes fail and return, and
// operators cancel.
func TestAccountsFollowTheTruth(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 0, 20) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			seeded.LogOnFailure(t, seed)
			random := rand.New(rand.NewPCG(seed, 15))
			s := shape{3 + random.IntN(5), 3, 2, [][]string{nil, {"a", "b", "c"}}[random.IntN(2)]}
			w := newFineWorld(s, 32, seed)
			w.step()
			if seed%3 == 0 {
				w.setGroups(3)
			}
			w.must(statetest.RebalanceCommand(&kringv1.Rebalance{TransfersPerNode: 2}))
			a := &auditor{world: w, before: w.table(), underWay: map[moveKey]bool{}, replaced: map[moveKey]bool{}}
			a.records = map[uint64]*operationRecord{}
			for _, op := range w.state.Operations.List {
				a.records[op.GetId()] = &operationRecord{closed: true}
			}
			for range 8 {
				a.interrupt()
				for range 1 + random.IntN(20) {
					w.step()
					a.observe()
				}
			}
			w.healAll()
			w.until(func() bool { a.observe(); return w.isDone() })
			w.verify(t)
		})
	}
}
