package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

// maxRounds limits how many rounds ToEnd follows a plan. Each round moves at most one copy of a partition, and the last
// rounds only a few in total.
const maxRounds = 12

// List returns all moves that are in progress, start with the plan's changes or are still to come, in that order. It
// contains only the next move of each partition.
func (m *Plan) List(in *Input) []Move {
	type placed struct {
		Move
		at rank
	}
	var all []placed
	for i := range m.seen {
		v := &m.seen[i]
		if v.rests || v.stale == overturned {
			continue
		}
		p := &in.Table.Partitions[i]
		size := uint64(0)
		if in.Bytes != nil {
			size = in.Bytes(p.ID)
		}
		for j, r := range v.coming {
			mv := Move{Partition: p.ID, To: r, Bytes: size, UnderWay: true, Reason: ring.ReasonRepair}
			if v.alive+len(v.standbys) >= int(in.Table.Settings.Replicas) && j < len(v.leaves) {
				mv.From = v.leaves[j]
				mv.Reason = m.reasonFor(p, mv.From, r)
			}
			all = append(all, placed{mv, 0})
		}
		for j, r := range v.adds {
			at := m.rankOf(p, v, j)
			mv := Move{Partition: p.ID, To: r, Bytes: size, Reason: m.reasonOf(p, v, j), urgent: v.urgent}
			if mv.Reason != ring.ReasonRepair {
				mv.From = v.from(j)
				mv.held = in.holds(mv.From, r)
			}
			all = append(all, placed{mv, at})
		}
		if len(v.coming) == 0 && len(v.adds) == 0 {
			for _, r := range v.leaves {
				all = append(all, placed{Move{Partition: p.ID, From: r, Reason: m.reasonFor(p, r, r)}, 0})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.at, b.at), boolCompare(b.UnderWay, a.UnderWay))
	})
	moves := make([]Move, len(all))
	for i := range all {
		moves[i] = all[i].Move
	}
	return moves
}

func boolCompare(a, b bool) int {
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
	After  []nodeBalance // in the order of Before
}

// nodeBalance counts the in-sync copies and the primaries of a node.
type nodeBalance struct {
	Node      ring.NodeID
	Copies    int
	Primaries int
	Share     float64 // planned number of copies; 0: none
}

// ToEnd follows the plan to its end, as if every transfer completed and no node failed. To see the effect of an
// operation, callers apply the operation to in.Table first.
func ToEnd(in *Input) (*Outcome, error) {
	w := &Outcome{Before: balanceOf(in.Table)}
	next := *in
	for round := range maxRounds {
		m, err := Make(&next)
		if err != nil {
			return nil, err
		}
		moves := m.List(&next)
		if round == 0 {
			w.Moves = moves
		} else {
			w.Moves = append(w.Moves, slices.DeleteFunc(moves, func(mv Move) bool { return mv.To.IsZero() })...)
		}
		w.After = balanceOf(next.Table)
		share := make(map[ring.NodeID]float64, len(m.nodes))
		for _, n := range m.nodes {
			share[n.Node] = n.Share
		}
		for i := range w.After {
			w.After[i].Share = share[w.After[i].Node]
			w.Before[i].Share = w.After[i].Share
		}
		if round > 0 && len(moves) == 0 && len(m.wishes) == 0 {
			return w, nil
		}
		next.Table = m.arrived(next.Table)
	}
	return w, nil
}

// arrived returns t after all targets of the plan are reached.
func (m *Plan) arrived(t *ring.Table) *ring.Table {
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	for i := range next.Partitions {
		p, target := &next.Partitions[i], &m.targets[i]
		if m.seen[i].alive == 0 || m.seen[i].rests {
			continue
		}
		holders := target.holders
		if target.urgent { // the target omits down copies, which will return
			holders = slices.Concat(holders, Filter(Without(p.InSync, holders...), m.counts))
			slices.SortFunc(holders, state.ByNode)
		}
		p.Epoch, p.InSync, p.Joining = p.Epoch.Next(), holders, nil
		if slices.Contains(holders, target.primary) && m.lives(target.primary) {
			p.Primary = target.primary
		} else if !slices.Contains(holders, p.Primary) {
			p.Primary = holders[0]
		}
	}
	return &next
}

// balanceOf returns the balance of each member, sorted by node.
func balanceOf(t *ring.Table) []nodeBalance {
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
