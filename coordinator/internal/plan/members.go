package plan

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/internal/cause"
	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/ring"
)

// planMember holds everything about a member that affects the targets, except for its room, which changes all the time.
type planMember struct {
	ring.Member // the effectiveMember, without the fields that a restart changes
	standing    ring.Standing
	primaryRank int
	copiesLost  bool // its copies no longer count: it is out, or draining and failed
	evacuating  bool // its copies move to better places: its disk is low, or it has been sidelined for long
	out         bool // see Input.Out
	lowDisk     bool
	noSpace     bool
	lagging     PartitionSet // see lagging.go
	causeInfo   cause.Node
}

func (m *planMember) isDraining() bool { return m.State == ring.MemberDraining }

// membersOf returns in's members in the order of the partition map.
func membersOf(in *Input) []planMember {
	members := machine.Resolve(in.Table).Members
	out := make([]planMember, len(members))
	for i := range members {
		m := &members[i]
		c := planMember{Member: in.View.effectiveMember(m), standing: in.View.Standing(m), noSpace: in.View[m.Node].NoSpace}
		c.Boot, c.Start, c.Address = 0, 0, ""
		c.primaryRank = in.Table.Settings.PrimaryRank(c.standing, m.Zone)
		c.copiesLost = c.standing == ring.StandingFailed && (in.Out[m.Node] || c.isDraining())
		c.out, c.lagging = in.Out[m.Node], in.lagging[m.Node]
		c.lowDisk = in.View[m.Node].Full || m.Full
		c.evacuating = in.Out[m.Node] || c.lowDisk
		c.causeInfo.Evacuating = c.evacuating || c.isDraining()
		c.causeInfo.Lost = c.copiesLost || c.Aside() && c.causeInfo.Evacuating
		c.causeInfo.Zone, c.causeInfo.Machine = ring.SplitZone(m.Zone)
		out[i] = c
	}
	return out
}

// member returns the member with r's disk. It is nil if the node has another disk now or is no member.
func (m *Plan) member(r ring.Replica) *planMember {
	if c := m.byNode[r.Node]; c != nil && c.Store == r.Store {
		return c
	}
	return nil
}

// isLive reports whether r's node has not failed and still has r's disk.
func (m *Plan) isLive(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && c.standing != ring.StandingFailed
}

// countsAsCopy reports whether r's copy is alive or may return, and has room for writes.
func (m *Plan) countsAsCopy(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && !c.copiesLost && !c.Full
}

// isReachable reports whether r's node is neither away nor failed.
func (m *Plan) isReachable(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && !c.unreachableReason().blocks()
}

// isDraining reports whether r's node is draining.
func (m *Plan) isDraining(r ring.Replica) bool { return m.member(r) != nil && m.member(r).isDraining() }

// isIndefiniteJoiner reports whether r, a joiner, may remain one for ever: its node is slow, or has no space. It then counts as no move, and a
// plan treats it like an in-sync copy.
func (m *Plan) isIndefiniteJoiner(r ring.Replica) bool {
	return m.isLive(r) && (m.member(r).Aside() || m.member(r).noSpace)
}

// isReceiving reports whether r, a joiner, receives its copy now.
func (m *Plan) isReceiving(r ring.Replica) bool { return m.isLive(r) && !m.isIndefiniteJoiner(r) }

// canFinishJoining reports whether r, a joiner, may still complete its move. It may not if its node is draining.
func (m *Plan) canFinishJoining(r ring.Replica) bool {
	return m.countsAsCopy(r) && !m.isIndefiniteJoiner(r) && !m.member(r).isDraining()
}

// copyStatus describes which copies a partition has and how many it needs.
type copyStatus struct {
	liveCopies    int            // live in-sync copies
	holders       []ring.Replica // in-sync and sidelined copies that count
	joining       []ring.Replica // other joiners that count
	discounted    []ring.Replica // see discountedCopies
	missingCopies int
	urgent        bool
}

// assessCopies counts p's copies. Copies on down nodes count, because they will return, and a restart must not move data.
// They do not count if p is urgent: fewer than min_insync copies could take a write, including joiners. Then p accepts no writes
// and can hardly afford another failure.
func (m *Plan) assessCopies(settings *ring.Settings, p *ring.Partition) copyStatus {
	s := copyStatus{liveCopies: len(Filter(p.InSync, m.isLive)), holders: Filter(p.InSync, m.countsAsCopy), joining: Filter(p.Joining, m.canFinishJoining)}
	missing := int(settings.MinInSync) - len(Filter(s.holders, m.isLive)) - len(Filter(s.joining, m.isLive))
	for _, r := range p.Joining {
		if m.isIndefiniteJoiner(r) && m.countsAsCopy(r) {
			s.holders = append(slices.Clip(s.holders), r)
			if !m.member(r).noSpace {
				missing--
			}
		}
	}
	s.urgent = s.liveCopies > 0 && missing > 0
	if s.urgent {
		s.holders, s.joining, s.missingCopies = Filter(s.holders, m.isLive), Filter(s.joining, m.isLive), missing
	} else {
		s.discounted = m.discountedCopies(p, &s)
		s.holders = Without(s.holders, s.discounted...)
		s.missingCopies = int(settings.Replicas) - len(s.holders) - len(s.joining)
	}
	if !slices.ContainsFunc(s.holders, m.isLive) { // only full disks have the data
		s.holders = slices.Concat(s.holders, Filter(p.InSync, m.isLive)[:min(s.liveCopies, 1)])
	}
	return s
}

// Filter returns the replicas in set for which holds returns true. If that is all of them, it returns set itself.
func Filter(set []ring.Replica, holds func(ring.Replica) bool) []ring.Replica {
	for i, r := range set {
		if holds(r) {
			continue
		}
		out := slices.Clone(set[:i])
		for _, r := range set[i+1:] {
			if holds(r) {
				out = append(out, r)
			}
		}
		return out
	}
	return set
}

// Without returns the replicas in set that are not in other.
func Without(set []ring.Replica, other ...ring.Replica) []ring.Replica {
	return Filter(set, func(r ring.Replica) bool { return !slices.Contains(other, r) })
}

// planningTable returns t with only the copies that count, so ring.Plan adds the missing ones. It also returns the
// urgent partitions, and fills intents.
func (m *Plan) planningTable(
	t *ring.Table, intents map[ring.PartitionID]ring.Intent,
) (*ring.Table, map[ring.PartitionID]bool) {
	next := *t
	next.Members = slices.Clone(t.Members)
	for i := range next.Members {
		next.Members[i] = m.members[i].Member
	}
	urgent := map[ring.PartitionID]bool{}
	next.Partitions = slices.Clone(t.Partitions)
	for i := range next.Partitions {
		p := &next.Partitions[i]
		s := m.assessCopies(&t.Settings, p)
		if s.liveCopies == 0 {
			continue // no live node has the data: the partition stays unchanged
		}
		p.InSync, p.Joining = s.holders, s.joining
		if m.intents.Of(p.ID) != nil || len(s.discounted) > 0 {
			intent := m.placementIntent(p.ID)
			for _, r := range s.discounted {
				intent.Behind = append(intent.Behind, r.Node)
			}
			intents[p.ID] = intent
		}
		if s.urgent {
			urgent[p.ID] = true
		}
	}
	return &next, urgent
}

// placementOptions returns what ring.Plan must know beside the planning table.
func (m *Plan) placementOptions(in *Input) ring.PlanOptions {
	options := ring.PlanOptions{Preferred: in.Preferred, Rooms: map[ring.NodeID]ring.Room{}, Bytes: in.Bytes, Weights: in.Weights}
	options.LookAhead, options.Growing = in.allowsLookahead(), in.Growing
	options.Intents = map[ring.PartitionID]ring.Intent{}
	for i := range m.members {
		c := &m.members[i]
		if c.copiesLost {
			options.Out = append(options.Out, c.Node)
		} else if c.unreachableReason().blocks() {
			options.Closed = append(options.Closed, c.Node)
		}
		if c.evacuating {
			options.Yielding = append(options.Yielding, c.Node)
		}
		options.Rooms[c.Node] = in.View.diskRoom(&c.Member)
	}
	return options
}

// replicasToKeep returns the replicas that p keeps: the holders of its target, and the discounted copies and those on
// full disks that the holders do not make up for yet. Such a copy does not count, but it stays while p would otherwise
// have fewer copies or fewer zones than it should. As a joiner it may be behind, so it makes up for no other zone.
func (m *Plan) replicasToKeep(p *ring.Partition, holders, present, discounted []ring.Replica) []ring.Replica {
	keeps, replicas := holders, int(m.settings.Replicas)
	for _, set := range [...][]ring.Replica{p.InSync, p.Joining} {
		for _, r := range set {
			c := m.member(r)
			uncounted := c != nil && (c.Full || slices.Contains(discounted, r))
			if !uncounted || c.copiesLost || c.isDraining() || slices.Contains(holders, r) {
				continue
			}
			others := Without(Without(keeps, Without(holders, present...)...), discounted...)
			current := Filter(others, func(o ring.Replica) bool { return p.IsInSync(o) || slices.Contains(holders, o) })
			addsZone := m.countZones(current) < min(m.countZones(append(slices.Clip(current), r)), replicas)
			if len(others) < replicas || addsZone {
				keeps = append(slices.Clip(keeps), r)
			}
		}
	}
	return keeps
}

// addsZone reports whether r, a joiner of p, is alive in a zone that the copies in sync lack.
func (m *Plan) addsZone(p *ring.Partition, r ring.Replica) bool {
	staying := Filter(p.InSync, func(r ring.Replica) bool { return m.isLive(r) && !m.isDraining(r) })
	zones := m.countZones(staying)
	return m.isLive(r) && !m.isDraining(r) && zones < int(m.settings.Replicas) &&
		m.countZones(append(slices.Clip(staying), r)) > zones
}

// countZones counts the zones of replicas. A machine or a node without a zone is a zone of its own.
func (m *Plan) countZones(set []ring.Replica) int {
	zones := map[string]bool{}
	for _, r := range set {
		if c := m.byNode[r.Node]; c != nil {
			zones[cmp.Or(c.causeInfo.Zone, c.Zone, "node "+string(r.Node))] = true
		}
	}
	return len(zones)
}

// computeTargetPrimaries computes the primary of each partition for the time when all copies are in place. ring.Plan chooses only among the
// copies that have the data today, so its primaries would be handed over a second time.
func (m *Plan) computeTargetPrimaries(planning *ring.Table, options ring.PlanOptions) error {
	final := *planning
	final.Partitions = slices.Clone(planning.Partitions)
	for i := range final.Partitions {
		final.Partitions[i].InSync, final.Partitions[i].Joining = m.targets[i].holders, nil
		final.Partitions[i].Primary = cmp.Or(m.targets[i].primary, final.Partitions[i].Primary) // a hot partition has one already
	}
	leaders, err := ring.Leaders(&final, options)
	if err != nil {
		return err
	}
	for i := range m.targets {
		m.targets[i].primary = leaders[i]
	}
	return nil
}
