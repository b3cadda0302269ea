package plan

import (
	"slices"

	"github.com/kringdb/kring/ring"
)

// partitionDiff is the difference between a partition's configuration and its target.
type partitionDiff struct {
	epoch         ring.Epoch     // the configuration's epoch; zero: not compared yet
	idle          bool           // nothing to do and nothing in progress; the fields for moves are empty
	liveCopies    int            // live in-sync copies
	missingCopies int            // copies that are moving count as present
	urgent        bool           // see assessCopies
	joining       []ring.Replica // live joiners: each is a move
	toAdd         []ring.Replica
	// Whether a pause keeps each of toAdd from joining; markPausedJoiners sets it at every refresh.
	addPaused         []bool
	maxConcurrentAdds int
	toRemove          []ring.Replica // in-sync replicas and sidelined copies that leave after the others have joined
	toKeep            []ring.Replica // see replicasToKeep
	// The sidelined copies in the target: they must follow the log before a copy leaves.
	sidelinedCopies []ring.Replica
	removable       removalScope
	skipReasons     skipReasons
	// degraded: copies are being re-replicated, or are on nodes that do not answer, so handovers for balance must wait.
	degraded       bool
	desiredPrimary PrimaryWish // zero: none
	staleness      staleness
}

// removalScope says which copies outside the target may leave now.
type removalScope uint8

const (
	removeNothing removalScope = iota
	removeJoiners
	removeCopies // removes joiners too; the primary's copy stays
)

// refreshDiffs updates the diffs of partitions that have changed. After a change of the members it updates all.
func (m *Plan) refreshDiffs(in *Input) {
	t := in.Table
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if v := &m.diffs[i]; v.epoch != p.Epoch {
			*v = m.diffPartition(&t.Settings, p, &m.targets[i])
			v.epoch, v.skipReasons.unreachableCopy = p.Epoch, m.unreachableCopyReason(p)
		}
		m.staleness = max(m.staleness, m.diffs[i].staleness)
	}
}

// diffPartition returns the steps from p to its target. It is the core of the planner.
func (m *Plan) diffPartition(settings *ring.Settings, p *ring.Partition, target *partitionTarget) partitionDiff {
	s := m.assessCopies(settings, p)
	replicas := int(settings.Replicas)
	v := partitionDiff{liveCopies: s.liveCopies, urgent: s.urgent, missingCopies: max(s.missingCopies, 0), joining: Filter(p.Joining, m.isReceiving)}
	present := Filter(s.holders, m.isLive)
	v.degraded = len(present) < min(m.reachableMembers, len(target.holders), replicas) || len(Filter(p.InSync, m.isReachable)) < len(p.InSync)
	switch {
	case s.liveCopies == 0:
		return partitionDiff{idle: true, degraded: true} // unchanged, so that the first replica to return can continue
	case s.urgent != target.urgent:
		v.degraded, v.staleness = v.degraded || s.urgent, targetsOutdated
		if s.urgent {
			v.staleness = targetsInvalid
		}
		return v // the target was computed for another situation
	case slices.ContainsFunc(s.holders, func(r ring.Replica) bool {
		return slices.Contains(target.discounted, r.Node)
	}):
		v.staleness = targetsOutdated
		return v // the target ignores a copy that counts again
	}
	covered := len(Without(target.holders, present...)) == 0
	v.toKeep = m.replicasToKeep(p, target.holders, present, s.discounted)
	v.sidelinedCopies = Filter(target.holders, func(r ring.Replica) bool {
		return p.IsJoining(r) && m.isIndefiniteJoiner(r)
	})
	v.toRemove = Without(slices.Concat(p.InSync, Without(s.holders, p.InSync...)), v.toKeep...)
	surplus := Without(Without(p.Joining, v.toKeep...), v.toRemove...)
	if !covered { // a joiner may have caught up already, so it keeps its zone until the target has arrived
		kept := Filter(surplus, func(r ring.Replica) bool { return m.addsZone(p, r) })
		v.toKeep, surplus = slices.Concat(v.toKeep, kept), Without(surplus, kept...)
	}
	if replicas == 1 && len(v.toRemove) == 0 && len(target.holders) > 1 && !covered {
		v.toRemove = p.InSync // the only copy stays in the target until its successor is in sync
	}
	// Only the copies in the target stay. So all of them must be alive and have the data before others leave.
	complete := covered && len(target.holders) >= replicas
	switch {
	case complete && (len(Without(v.toRemove, p.Primary)) > 0 || len(v.sidelinedCopies) > 0 && slices.ContainsFunc(surplus, m.isLive)):
		v.removable = removeCopies
	case len(surplus) > 0 && (complete || len(Filter(present, p.IsInSync)) >= replicas):
		v.removable = removeJoiners
	}
	if !complete {
		v.toAdd, v.maxConcurrentAdds = m.replicasToAdd(p, target, &s)
	}
	if len(v.toAdd) == 0 && len(v.joining) == 0 && !target.interim {
		v.skipReasons.unplacedCopy = m.unplacedCopyReason(p, target)
	}
	waits := slices.ContainsFunc(v.joining, func(r ring.Replica) bool { return slices.Contains(target.holders, r) })
	if len(target.holders) > replicas && len(present) >= replicas && v.removable == removeNothing && !waits {
		v.staleness = targetsOutdated // only now is it known which of them is surplus
	}
	v.desiredPrimary = m.desiredPrimaryOf(p, target, &v, covered)
	if v.desiredPrimary.required && v.missingCopies == 0 && !slices.Contains(v.toKeep, p.Primary) {
		v.maxConcurrentAdds = 0 // otherwise, if the plan were computed again during the move, the primary's copy would be the last to leave
	}
	v.idle = len(v.joining) == 0 && len(v.toAdd) == 0 && len(v.toRemove) == 0 && v.removable == removeNothing && v.desiredPrimary == PrimaryWish{}
	return v
}

// replicasToAdd returns the replicas that must still join p, first those that may join now, and how many may join at once.
func (m *Plan) replicasToAdd(p *ring.Partition, target *partitionTarget, s *copyStatus) (adds []ring.Replica, begin int) {
	missing := Without(Without(target.holders, p.InSync...), p.Joining...)
	open := Filter(missing, func(r ring.Replica) bool {
		c := m.member(r)
		return c != nil && c.standing <= ring.StandingAside && !c.noSpace
	})
	// Only re-replications may use low disks. The target may date from a time when p lacked more copies.
	low := Filter(open, func(r ring.Replica) bool { return m.member(r).lowDisk })
	open = Without(open, low[min(max(s.missingCopies, 0), len(low)):]...)
	begin = len(open)
	if s.urgent {
		begin = min(begin, s.missingCopies)
	}
	return slices.Concat(open, Without(missing, open...)), begin
}

// desiredPrimaryOf returns the planned handover of p. It goes to an in-sync replica of the best rank that stays.
//
// The primary hands over at once to a better replica, and to an equal one if its own copy is about to move. A draining primary
// waits until the last target is covered. So it sends all new copies, and the nodes that stay only receive them. A handover for balance
// waits for the present target.
func (m *Plan) desiredPrimaryOf(p *ring.Partition, target *partitionTarget, v *partitionDiff, covered bool) PrimaryWish {
	own := m.member(p.Primary)
	best := Filter(p.InSync, func(r ring.Replica) bool { return m.isReachable(r) && slices.Contains(target.holders, r) })
	if own == nil || len(best) == 0 {
		return PrimaryWish{}
	}
	rank := m.member(slices.MinFunc(best, func(a, b ring.Replica) int { return m.member(a).primaryRank - m.member(b).primaryRank })).primaryRank
	best = Filter(best, func(r ring.Replica) bool { return m.member(r).primaryRank == rank })
	leaves := !slices.Contains(v.toKeep, p.Primary)
	desired := PrimaryWish{partition: p.ID, to: target.primary}
	switch {
	case leaves && covered:
		desired.required = true
	case own.standing == ring.StandingDraining:
		covered = covered && !target.interim
	case own.standing < ring.StandingAway:
		desired.required = rank < own.primaryRank || rank == own.primaryRank && leaves && len(v.toAdd) > 0
	}
	switch {
	case desired.required && !slices.Contains(best, desired.to):
		desired.to = best[int(p.ID)%len(best)]
	case !desired.required && (!covered || desired.to == p.Primary || rank > own.primaryRank || !slices.Contains(best, desired.to)):
		return PrimaryWish{}
	}
	return desired
}

// mayRemoveCopies reports whether the copies that leave p may do so now. The remaining ones must have all data, and be enough to serve. If
// they need a sidelined copy for that, its primary adds it to the in-sync set.
func (d *partitionDiff) mayRemoveCopies(in *Input, p *ring.Partition) bool {
	if d.removable != removeCopies {
		return true
	}
	t, remaining := in.Table, Without(p.InSync, d.toRemove...)
	isSilent := func(r ring.Replica) bool { return p.IsInSync(r) && t.Holds(r) && in.View[r.Node].Health != Healthy }
	if slices.ContainsFunc(d.toRemove, isSilent) && !in.View.mayDropSilent(t, remaining) {
		return false
	}
	if len(remaining) < 2 && in.View[p.Primary.Node].Opening && !p.Released {
		return false // only an opening or a handover shows that the primary's log is complete (rule 27)
	}
	needed := int(max(t.Settings.MinInSync, min(t.Settings.Replicas, 2)))
	return len(d.sidelinedCopies) == 0 || len(remaining) >= needed && !d.skipReasons.laggingCopy.blocks()
}

// withoutRemovable returns p without the copies that may leave, and the reason.
func (d *partitionDiff) withoutRemovable(p *ring.Partition) (next ring.Partition, why string) {
	next = p.Clone()
	next.Released = false
	next.Joining = Filter(next.Joining, func(r ring.Replica) bool { return slices.Contains(d.toKeep, r) || slices.Contains(d.toRemove, r) })
	leaves := Without(d.toRemove, p.Primary)
	if d.removable != removeCopies || len(leaves) == 0 {
		return next, "enough copies are in sync: no copy needs to join"
	}
	next.InSync, next.Joining = Without(next.InSync, leaves...), Without(next.Joining, leaves...)
	return next, "one copy too many: " + string(leaves[0].Node) + " leaves"
}

// withJoiner returns p with r as a joiner. It removes joiners that can no longer succeed: lost ones, and those on an earlier
// disk of r's node.
func (m *Plan) withJoiner(p *ring.Partition, target *partitionTarget, r ring.Replica) (next ring.Partition, ok bool) {
	next = p.Clone()
	next.Released = false
	next.Joining = Filter(next.Joining, func(old ring.Replica) bool {
		return old.Node != r.Node && (m.canFinishJoining(old) || m.isIndefiniteJoiner(old) || slices.Contains(target.holders, old))
	})
	if len(next.InSync)+len(next.Joining) >= ring.MaxCopies {
		return next, false
	}
	next.Joining = append(slices.Clone(next.Joining), r)
	return next, true
}
