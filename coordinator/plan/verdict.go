package plan

import (
	"slices"

	"github.com/kringdb/kring/ring"
)

// verdict is the difference between a partition's configuration and its target.
type verdict struct {
	epoch           ring.Epoch     // of the configuration; zero: no verdict yet
	rests           bool           // nothing to do and nothing in progress; the fields for moves are empty
	alive           int            // live in-sync copies
	short           int            // missing copies; copies that are moving count as present
	urgent          bool           // see assess
	coming          []ring.Replica // live joiners: each is a move
	adds            []ring.Replica // still to join
	paused          []bool         // for each of adds: a pause keeps it from joining. choose records that at every look
	begin           int            // how many of adds may join at once
	leaves          []ring.Replica // in-sync replicas and sidelined copies that leave after the others have joined
	keeps           []ring.Replica // see keepsOf
	sidelinedCopies []ring.Replica // those in the target: they must follow the log before a copy leaves
	sheds           shedding
	skip            skip
	// ill: copies are being re-replicated, or are on nodes that do not answer, so handovers for balance must wait.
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
		if v := &m.seen[i]; v.epoch != p.Epoch {
			*v = m.verdictOn(&t.Settings, p, &m.targets[i])
			v.epoch, v.skip.absent = p.Epoch, m.absentCopy(p)
		}
		m.stale = max(m.stale, m.seen[i].stale)
	}
}

// verdictOn returns the steps from p to its target. It is the core of the planner.
func (m *Plan) verdictOn(settings *ring.Settings, p *ring.Partition, target *partitionTarget) verdict {
	s := m.assess(settings, p)
	replicas := int(settings.Replicas)
	v := verdict{alive: s.alive, urgent: s.urgent, short: max(s.need, 0), coming: Filter(p.Joining, m.receives)}
	present := Filter(s.held, m.lives)
	v.ill = len(present) < min(m.answering, len(target.holders), replicas) || len(Filter(p.InSync, m.answers)) < len(p.InSync)
	switch {
	case s.alive == 0:
		return verdict{rests: true, ill: true} // unchanged, so that the first replica to return can continue
	case s.urgent != target.urgent:
		v.ill, v.stale = v.ill || s.urgent, outdated
		if s.urgent {
			v.stale = overturned
		}
		return v // the target was computed for another situation
	}
	covered := len(Without(target.holders, present...)) == 0
	v.keeps, v.sidelinedCopies = m.keepsOf(p, target.holders, present), Filter(target.holders, func(r ring.Replica) bool { return p.IsJoining(r) && m.staysJoiner(r) })
	v.leaves = Without(slices.Concat(p.InSync, Without(s.held, p.InSync...)), v.keeps...)
	surplus := Without(Without(p.Joining, v.keeps...), v.leaves...)
	if replicas == 1 && len(v.leaves) == 0 && len(target.holders) > 1 && !covered {
		v.leaves = p.InSync // the only copy stays in the target until its successor is in sync
	}
	// Only the copies in the target stay. So all of them must be alive and have the data before others leave.
	complete := covered && len(target.holders) >= replicas
	switch {
	case complete && (len(Without(v.leaves, p.Primary)) > 0 || len(v.sidelinedCopies) > 0 && slices.ContainsFunc(surplus, m.lives)):
		v.sheds = shedCopies
	case len(surplus) > 0 && (complete || len(Filter(present, p.IsInSync)) >= replicas):
		v.sheds = shedJoiners
	}
	if !complete {
		v.adds, v.begin = m.addsOf(p, target, &s)
	}
	if len(v.adds) == 0 && len(v.coming) == 0 && !target.interim {
		v.skip.unplaced = m.unplacedCopy(p, target)
	}
	waits := slices.ContainsFunc(v.coming, func(r ring.Replica) bool { return slices.Contains(target.holders, r) })
	if len(target.holders) > replicas && len(present) >= replicas && v.sheds == shedNothing && !waits {
		v.stale = outdated // only now is it known which of them is surplus
	}
	v.wish = m.primaryWishOf(p, target, &v, covered)
	if v.wish.needed && v.short == 0 && !slices.Contains(v.keeps, p.Primary) {
		v.begin = 0 // otherwise, if the plan were computed again during the move, the primary's copy would be the last to leave
	}
	v.rests = len(v.coming) == 0 && len(v.adds) == 0 && len(v.leaves) == 0 && v.sheds == shedNothing && v.wish == PrimaryWish{}
	return v
}

// addsOf returns the replicas that must still join p, first those that may join now, and how many may join at once.
func (m *Plan) addsOf(p *ring.Partition, target *partitionTarget, s *shortage) (adds []ring.Replica, begin int) {
	missing := Without(Without(target.holders, p.InSync...), p.Joining...)
	open := Filter(missing, func(r ring.Replica) bool {
		c := m.member(r)
		return c != nil && c.standing <= ring.StandingAside && !c.noSpace
	})
	begin = len(open)
	if s.urgent {
		begin = min(begin, s.need)
	}
	return slices.Concat(open, Without(missing, open...)), begin
}

// primaryWishOf returns the planned handover of p. It goes to an in-sync replica of the best rank that stays.
//
// The primary hands over at once to a better replica, and to an equal one if its own copy is about to move. A draining primary
// waits until the last target is covered. So it sends all new copies, and the nodes that stay only receive them. A handover for balance
// waits for the present target.
func (m *Plan) primaryWishOf(p *ring.Partition, target *partitionTarget, v *verdict, covered bool) PrimaryWish {
	own := m.member(p.Primary)
	best := Filter(p.InSync, func(r ring.Replica) bool { return m.answers(r) && slices.Contains(target.holders, r) })
	if own == nil || len(best) == 0 {
		return PrimaryWish{}
	}
	rank := m.member(slices.MinFunc(best, func(a, b ring.Replica) int { return m.member(a).rank - m.member(b).rank })).rank
	best = Filter(best, func(r ring.Replica) bool { return m.member(r).rank == rank })
	leaves := !slices.Contains(v.keeps, p.Primary)
	wish := PrimaryWish{partition: p.ID, to: target.primary}
	switch {
	case leaves && covered:
		wish.needed = true
	case own.standing == ring.StandingDraining:
		covered = covered && !target.interim
	case own.standing < ring.StandingAway:
		wish.needed = rank < own.rank || rank == own.rank && leaves && len(v.adds) > 0
	}
	switch {
	case wish.needed && !slices.Contains(best, wish.to):
		wish.to = best[int(p.ID)%len(best)]
	case !wish.needed && (!covered || wish.to == p.Primary || rank > own.rank || !slices.Contains(best, wish.to)):
		return PrimaryWish{}
	}
	return wish
}

// mayShed reports whether the copies that leave p may do so now. The remaining ones must have all data, and be enough to serve. If
// they need a sidelined copy for that, its primary adds it to the in-sync set.
func (v *verdict) mayShed(in *Input, p *ring.Partition) bool {
	if v.sheds != shedCopies || len(v.sidelinedCopies) == 0 {
		return true
	}
	settings := in.Table.Settings
	return len(Without(p.InSync, v.leaves...)) >= int(max(settings.MinInSync, min(settings.Replicas, 2))) &&
		!v.skip.behind.blocks()
}

// shed returns p without the copies that may leave, and the reason.
func (v *verdict) shed(p *ring.Partition) (next ring.Partition, why string) {
	next = p.Clone()
	next.Released = false
	next.Joining = Filter(next.Joining, func(r ring.Replica) bool { return slices.Contains(v.keeps, r) || slices.Contains(v.leaves, r) })
	leaves := Without(v.leaves, p.Primary)
	if v.sheds != shedCopies || len(leaves) == 0 {
		return next, "enough copies are in sync: no copy needs to join"
	}
	next.InSync, next.Joining = Without(next.InSync, leaves...), Without(next.Joining, leaves...)
	return next, "one copy too many: " + string(leaves[0].Node) + " leaves"
}

// join returns p with r as a joiner. It removes joiners that can no longer succeed: lost ones, and those on an earlier
// disk of r's node.
func (m *Plan) join(p *ring.Partition, target *partitionTarget, r ring.Replica) (next ring.Partition, ok bool) {
	next = p.Clone()
	next.Released = false
	next.Joining = Filter(next.Joining, func(old ring.Replica) bool {
		return old.Node != r.Node && (m.comes(old) || m.staysJoiner(old) || slices.Contains(target.holders, old))
	})
	if len(next.InSync)+len(next.Joining) >= ring.MaxCopies {
		return next, false
	}
	next.Joining = append(slices.Clone(next.Joining), r)
	return next, true
}
