package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// maxPlanRounds limits how many rounds ToEnd follows a plan. Each round moves at most one copy of a partition, and the last
// rounds only a few in total.
const maxPlanRounds = 12

// List returns all moves that are in progress, start with the plan's changes or are still to come, in that order. It
// contains only the next move of each partition.
func (m *Plan) List(in *Input) []Move {
	type placed struct {
		Move
		at movePriority
	}
	var all []placed
	for i := range m.diffs {
		v := &m.diffs[i]
		if v.idle || v.staleness == targetsInvalid {
			continue
		}
		p := &in.Table.Partitions[i]
		for j, r := range v.joining {
			mv := Move{Partition: p.ID, To: r, Bytes: copySizeOf(in.Bytes, p.ID), UnderWay: true}
			mv.From, mv.Reason = m.causeOfJoining(p, v, j)
			all = append(all, placed{mv, 0})
		}
		for j := range v.toAdd {
			all = append(all, placed{*m.moveOf(in, p, v, j), m.priorityOf(p, v, j)})
		}
		if len(v.joining) == 0 && len(v.toAdd) == 0 {
			for _, r := range v.toRemove {
				all = append(all, placed{Move{Partition: p.ID, From: r, Reason: m.reasonForMove(p, r, r)}, 0})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.at, b.at), compareBools(b.UnderWay, a.UnderWay))
	})
	moves := make([]Move, len(all))
	for i := range all {
		moves[i] = all[i].Move
	}
	return moves
}

// moveOf returns the move by which v.toAdd[i] joins p.
func (m *Plan) moveOf(in *Input, p *ring.Partition, v *partitionDiff, i int) *Move {
	mv := &Move{Partition: p.ID, To: v.toAdd[i], Bytes: copySizeOf(in.Bytes, p.ID), Reason: m.reasonForAdd(p, v, i), urgent: v.urgent}
	if mv.Reason != ring.ReasonRepair {
		mv.From = v.replacedCopy(i)
		mv.paused = v.addPaused[i]
	}
	return mv
}

// Planned returns m as a message.
func (m *Move) Planned() *kringv1.PlannedMove {
	return &kringv1.PlannedMove{
		Partition: uint32(m.Partition), From: string(m.From.Node), To: string(m.To.Node), Reason: m.Reason.String(), Bytes: m.Bytes,
	}
}

// copySizeOf returns the size of one copy, or 0 if bytes is nil.
func copySizeOf(bytes func(ring.PartitionID) uint64, id ring.PartitionID) uint64 {
	if bytes == nil {
		return 0
	}
	return bytes(id)
}

// Remaining returns all steps of m, which must be the plan for in.
func (m *Plan) Remaining(in *Input) *Remaining {
	return &Remaining{
		Table: in.Table, Moves: m.List(in), nodeTargets: m.nodeTargets, nodesToReplace: in.Out, planIsCurrent: true, hasStepsLeft: !m.isComplete(), planVersion: m.tableVersion,
		Bytes: in.Bytes, View: in.View, skipReasons: m.skipsByPartition(), receiveBlockers: m.receiveBlockers(),
		deferredMoves: m.deferredMoves(in), forecast: m.forecastLaterPlans(in),
	}
}

// deferredMoves returns the moves to other groups that m leaves to later plans. A complete plan has no successor.
func (m *Plan) deferredMoves(in *Input) (moves []Move) {
	for i := range m.targets {
		if id, later := ring.PartitionID(i), m.targets[i].deferredMoves; later > 0 && !m.isComplete() {
			move := Move{Partition: id, Reason: ring.ReasonBalance, Bytes: in.copyBytesOf(id), unplaced: true}
			moves = append(moves, slices.Repeat([]Move{move}, later)...)
		}
	}
	return moves
}

// allowsLookahead reports whether the cluster is small enough for the leader to follow a plan to its end. In a larger
// one, that would delay its other work by seconds.
func (in *Input) allowsLookahead() bool {
	return len(in.Table.Partitions)*len(in.Table.Members) <= 1<<20
}

// forecast describes the plans after the present one.
type forecast struct {
	moves   []Move
	balance []nodeBalance // after the last of them; nil: not known
}

// forecastLaterPlans returns a function that follows the plans after m. These assume that unreachable nodes return,
// unless they are out. The function plans at its first call, and does not need m.
func (m *Plan) forecastLaterPlans(in *Input) func() forecast {
	deferred := m.deferredMoves(in)
	if !in.allowsLookahead() {
		return func() forecast { return forecast{moves: deferred} }
	}
	next := m.inputAtTargets(in, m.List(in))
	return sync.OnceValue(func() forecast {
		for id, c := range next.View {
			member := next.Table.Member(id)
			mayReturn := member != nil && member.State != ring.MemberDraining && !next.Out[id]
			if mayReturn && (c.Health != Healthy || c.Leaving) {
				c.Health, c.Leaving = Healthy, false
				next.View[id], next.previous = c, nil
			}
		}
		outcome, err := ToEnd(next)
		if err != nil {
			return forecast{moves: deferred} // the leader's next plan fails too, and reports the error
		}
		moves := slices.DeleteFunc(outcome.Moves, func(m Move) bool { return m.To.IsZero() })
		return forecast{moves: moves, balance: outcome.After}
	})
}

// inputAtTargets returns in after the moves of the plan.
func (m *Plan) inputAtTargets(in *Input, moves []Move) *Input {
	next := *in
	next.Table, next.Intents, next.previous = m.tableAtTargets(in.Table), m.intentsAfter(moves), m.targets
	next.View = in.View.withRoomAfterMoves(balanceOf(in.Table, in.Bytes), balanceOf(next.Table, in.Bytes))
	return &next
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// Outcome is the result of a plan that is followed to its end.
type Outcome struct {
	Moves  []Move // those of the first round come first
	Before []nodeBalance
	After  []nodeBalance // has the order of Before
	Start  *Remaining    // the first plan
	End    *Remaining    // the last one, with the final partition map
}

// nodeBalance counts the in-sync copies and the primaries of a node.
type nodeBalance struct {
	Node      ring.NodeID
	Copies    int
	Primaries int
	Bytes     uint64  // the size of the copies
	Share     float64 // planned number of copies; 0: none
}

// ToEnd follows the plan to its end, as if every move completed and no node failed. To see the effect of an
// operation, callers apply the operation to in.Table first.
func ToEnd(in *Input) (*Outcome, error) {
	w := &Outcome{Before: balanceOf(in.Table, in.Bytes)}
	next := *in
	if next.lagging == nil {
		_, next.lagging = (*lagTracker)(nil).observe(in, time.Time{})
	}
	for round := range maxPlanRounds {
		m, err := Make(&next)
		if err != nil {
			return nil, err
		}
		w.End = m.Remaining(&next)
		for _, mv := range w.End.Moves {
			if round == 0 || !mv.To.IsZero() {
				w.Moves = append(w.Moves, mv)
			}
		}
		w.Start, w.After = cmp.Or(w.Start, w.End), balanceOf(next.Table, in.Bytes)
		for i := range w.After {
			w.After[i].Share = w.End.nodeTarget(w.After[i].Node).Share
			w.Before[i].Share = w.After[i].Share
		}
		if len(w.End.Moves) == 0 && len(m.desiredPrimaries) == 0 {
			break
		}
		next = *m.inputAtTargets(&next, w.End.Moves)
	}
	return w, nil
}

// withRoomAfterMoves returns v with the room that each node has left after its copies have changed.
func (v View) withRoomAfterMoves(before, after []nodeBalance) View {
	next := maps.Clone(v)
	for i := range before {
		if c := v[before[i].Node]; c.Reported {
			grown := int64(after[i].Bytes) - int64(before[i].Bytes)
			c.Room.Ample, c.Room.Tight = c.Room.Ample-grown, c.Room.Tight-grown
			next[before[i].Node] = c
		}
	}
	return next
}

// tableAtTargets returns t after all targets of the plan are reached.
func (m *Plan) tableAtTargets(t *ring.Table) *ring.Table {
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	for i := range next.Partitions {
		p, target := &next.Partitions[i], &m.targets[i]
		if m.diffs[i].liveCopies == 0 || m.diffs[i].idle {
			continue
		}
		holders := target.holders
		if target.urgent { // the target omits down copies, which will return
			holders = slices.Concat(holders, Filter(Without(p.InSync, holders...), m.countsAsCopy))
			slices.SortFunc(holders, state.ByNode)
		}
		p.Epoch, p.InSync, p.Joining = p.Epoch.Next(), holders, nil
		if slices.Contains(holders, target.primary) && m.isLive(target.primary) {
			p.Primary = target.primary
		} else if !slices.Contains(holders, p.Primary) {
			p.Primary = holders[0]
		}
	}
	return &next
}

// balanceOf returns the balance of each member, sorted by node. bytes may be nil.
func balanceOf(t *ring.Table, bytes func(ring.PartitionID) uint64) []nodeBalance {
	out := make([]nodeBalance, len(t.Members))
	at := make(map[ring.NodeID]int, len(out))
	for i := range out {
		out[i].Node = t.Members[i].Node
		at[out[i].Node] = i
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		for _, r := range p.InSync {
			if j, ok := at[r.Node]; ok {
				out[j].Copies++
				out[j].Bytes += copySizeOf(bytes, p.ID)
			}
		}
		if j, ok := at[p.Primary.Node]; ok {
			out[j].Primaries++
		}
	}
	return out
}

func (n nodeBalance) String() string {
	return fmt.Sprintf("%s: %d copies, leads %d, share %.1f", n.Node, n.Copies, n.Primaries, n.Share)
}
