package plan

import (
	"slices"

	"github.com/kringdb/kring/ring"
)

// verdict is the difference between a partition's configuration and its target.
type verdict struct {
	epoch  ring.Epoch     // of the configuration; zero: no verdict yet
	rests  bool           // nothing to do and nothing in progress; the fields for moves are empty
	alive  int            // live in-sync copies
	short  int            // missing copies; copies in transfer count as present
	urgent bool           // see assess
	coming []ring.Replica // live joiners: each is a transfer
	adds   []ring.Replica // still to join
	begin  int            // how many of adds may join at once
	leaves []ring.Replica // in-sync replicas that leave after the others have joined
	sheds  shedding
	// ill: copies are missing or on unhealthy nodes, so handovers for balance must wait.
	ill   bool
	wish  PrimaryWish // zero: none
	stale staleness
}

// shedding says which copies outside the target may leave now.
type shedding uint8

const (
	shedNothing shedding = iota
	shedJoiners
	shedCopies // and joiners; the primary's copy stays
)

// judge updates the verdicts on partitions that have changed. After a change of the members it updates all.
func (m *Plan) judge(in *Input) {
	t := in.Table
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if m.seen[i].epoch != p.Epoch {
			m.seen[i] = m.verdictOn(&t.Settings, p, &m.targets[i])
			m.seen[i].epoch = p.Epoch
		}
		m.stale = max(m.stale, m.seen[i].stale)
	}
}

// verdictOn returns the steps from p to its target. It is the core of the planner.
func (m *Plan) verdictOn(settings *ring.Settings, p *ring.Partition, target *partitionTarget) verdict {
	s := m.assess(settings, p)
	replicas := int(settings.Replicas)
	v := verdict{alive: s.alive, urgent: s.urgent, short: max(s.need, 0), coming: Filter(p.Joining, m.transfers)}
	v.ill = len(p.InSync) < min(m.fit, replicas) || len(Filter(p.InSync, m.isFit)) < len(p.InSync)
	covered := !slices.ContainsFunc(target.holders, func(r ring.Replica) bool { return !p.IsInSync(r) || !m.lives(r) })
	switch {
	case s.alive == 0:
		return verdict{rests: true, ill: true} // unchanged, so that the first replica to return can continue
	case s.urgent != target.urgent:
		v.stale = outdated
		if s.urgent {
			v.stale = overturned
		}
		return v // the target was computed for another situation
	}
	v.leaves = Without(p.InSync, target.holders...)
	surplus := Without(p.Joining, target.holders...)
	if replicas == 1 && len(v.leaves) == 0 && len(target.holders) > 1 && !covered {
		v.leaves = p.InSync // the only copy stays in the target until its successor is in sync
	}
	// Only the copies in the target stay. So all of them must be alive and in sync before others leave.
	if covered && len(target.holders) >= replicas {
		if len(surplus) > 0 || len(Without(v.leaves, p.Primary)) > 0 {
			v.sheds = shedCopies
		}
	} else {
		if s.alive >= replicas && len(surplus) > 0 {
			v.sheds = shedJoiners
		}
		v.adds, v.begin = m.addsOf(p, target, &s)
	}
	waits := slices.ContainsFunc(v.coming, func(r ring.Replica) bool { return slices.Contains(target.holders, r) })
	if len(target.holders) > replicas && s.alive >= replicas && v.sheds == shedNothing && !waits {
		v.stale = outdated // only now is it known which of them is surplus
	}
	switch primaryFirst := len(v.adds) > 0 && m.primaryFirst(p, target); {
	case covered:
		v.wish = m.primaryWishOf(p, target, target.holders)
	case primaryFirst:
		v.wish, v.begin = m.primaryWishOf(p, target, Filter(target.holders, func(r ring.Replica) bool { return p.IsInSync(r) && m.lives(r) })), 0
	case m.isFull(p.Primary):
		v.wish = m.primaryWishOf(p, target, Filter(p.InSync, m.lives))
	}
	v.rests = len(v.coming) == 0 && len(v.adds) == 0 && len(v.leaves) == 0 && v.sheds == shedNothing && v.wish == PrimaryWish{}
	return v
}

// addsOf returns the replicas that must still join p, first those that may join now, and how many may join at once.
func (m *Plan) addsOf(p *ring.Partition, target *partitionTarget, s *shortage) (adds []ring.Replica, begin int) {
	missing := Without(Without(target.holders, p.InSync...), p.Joining...)
	open := Filter(missing, func(r ring.Replica) bool { c := m.member(r); return c != nil && c.receives })
	begin = len(open)
	if s.urgent {
		begin = min(begin, s.need)
	}
	return slices.Concat(open, Without(missing, open...)), begin
}

// primaryFirst reports whether the copy that moves is the primary's. The primary then hands over before the new copy
// joins. Otherwise, if the plan were computed again during the move, the primary's copy would be the last to leave.
func (m *Plan) primaryFirst(p *ring.Partition, target *partitionTarget) bool {
	c := m.member(p.Primary)
	return c != nil && !c.draining && !c.gone && !slices.Contains(target.holders, p.Primary) &&
		slices.ContainsFunc(target.holders, p.IsInSync)
}

// primaryWishOf returns the planned handover of p to one of the replicas in among, which must all be in sync.
func (m *Plan) primaryWishOf(p *ring.Partition, target *partitionTarget, among []ring.Replica) PrimaryWish {
	leaves := !slices.Contains(target.holders, p.Primary)
	needed := leaves || m.isFull(p.Primary)
	to := target.primary
	may := func(r ring.Replica) bool { c := m.member(r); return c != nil && c.mayBePrimary }
	if needed && (!may(to) || !slices.Contains(among, to)) {
		fit := Filter(among, may)
		if len(fit) == 0 && !may(p.Primary) && leaves { // for example, all are draining: then any healthy one will do
			may = m.isFit
			fit = Filter(among, may)
		}
		if len(fit) > 0 {
			to = fit[int(p.ID)%len(fit)]
		}
	}
	if to == p.Primary || !may(to) || !p.IsInSync(to) {
		return PrimaryWish{}
	}
	return PrimaryWish{partition: p.ID, to: to, needed: needed}
}

// shed returns p without the copies that may leave, and the reason.
func (v *verdict) shed(p *ring.Partition, target *partitionTarget) (next ring.Partition, why string) {
	next = p.Clone()
	next.Released = false
	why = "enough copies are in sync: no copy needs to join"
	stays := func(r ring.Replica) bool { return slices.Contains(target.holders, r) }
	next.Joining = Filter(next.Joining, stays)
	if v.sheds == shedCopies {
		if leaves := Without(v.leaves, p.Primary); len(leaves) > 0 {
			next.InSync = Without(next.InSync, leaves...)
			why = "one copy too many: " + string(leaves[0].Node) + " leaves"
		}
	}
	return next, why
}

// join returns p with r as a joiner. It removes joiners that can no longer succeed: lost ones, and those on an earlier
// disk of r's node.
func (m *Plan) join(p *ring.Partition, target *partitionTarget, r ring.Replica) (next ring.Partition, ok bool) {
	next = p.Clone()
	next.Released = false
	next.Joining = Filter(next.Joining, func(old ring.Replica) bool {
		return old.Node != r.Node && (m.comes(old) || m.standsBy(old) || slices.Contains(target.holders, old))
	})
	if len(next.InSync)+len(next.Joining) >= ring.MaxCopies {
		return next, false
	}
	next.Joining = append(slices.Clone(next.Joining), r)
	return next, true
}
