package plan

import (
	"math"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

var unlimitedRoom = ring.Room{Ample: math.MaxInt64, Tight: math.MaxInt64}

// effectiveMember returns m with the conditions of this moment in place of those in the partition map. Only Member.Full stays as it is,
// because the nodes must act on it before the planner does.
func (v View) effectiveMember(m *ring.Member) ring.Member {
	c, known := v[m.Node]
	effective := *m
	if !known {
		return effective
	}
	effective.Reluctant = c.Full || c.Skewed || c.Damaged
	switch {
	case m.State == ring.MemberDraining:
	case c.Health == Failed:
		effective.State = ring.MemberDown
	default:
		effective.State = ring.MemberUp
	}
	return effective
}

// Standing returns m's standing with the conditions of this moment.
func (v View) Standing(m *ring.Member) ring.Standing {
	effective := v.effectiveMember(m)
	switch c := v[m.Node]; {
	case c.Health == Failed:
		return ring.StandingFailed
	case c.Health == Suspect || c.Leaving:
		return ring.StandingAway
	}
	return effective.Standing()
}

// MayBePrimary reports whether m is fit. Another replica becomes a primary only if no fit one exists.
func (v View) MayBePrimary(m *ring.Member) bool { return v.Standing(m) == ring.StandingFit }

// diskRoom returns how many more bytes m can take.
func (v View) diskRoom(m *ring.Member) ring.Room {
	c, room := v[m.Node], unlimitedRoom
	if c.Reported {
		room = c.Room
	}
	if c.Full {
		room.Ample = -1
	}
	if c.NoSpace {
		room.Tight = -1
	}
	return room
}

// Follows reports whether r, a joiner of p, is a sidelined copy that could enter the in-sync set at once.
func (v View) Follows(t *ring.Table, p *ring.Partition, r ring.Replica) bool {
	return v[r.Node].Follows.Has(p.ID) && t.StandsBy(r) && v.Standing(t.Member(r.Node)) < ring.StandingFull
}

// Standbys counts for each sidelined node the joiners that follow the log closely, and the others.
func (v View) Standbys(t *ring.Table) (following, behind map[ring.NodeID]int) {
	following, behind = map[ring.NodeID]int{}, map[ring.NodeID]int{}
	for i := range t.Partitions {
		for _, r := range t.Partitions[i].Joining {
			if v.Follows(t, &t.Partitions[i], r) {
				following[r.Node]++
			} else if t.StandsBy(r) {
				behind[r.Node]++
			}
		}
	}
	return following, behind
}

// StateChanges returns the members whose entry in the partition map must change. Failed members go from up to down, and
// healthy ones from down to up. The map also says which members are reluctant or full.
func StateChanges(t *ring.Table, v View) []*kringv1.SetMemberStatesCommand_MemberStateChange {
	var changes []*kringv1.SetMemberStatesCommand_MemberStateChange
	for i := range t.Members {
		m := &t.Members[i]
		c, next := v[m.Node], v.effectiveMember(m)
		if c.Health == Suspect {
			continue
		}
		if c.Health == Healthy && c.Reported {
			next.Full = c.NoSpace && (m.Full || v.othersHaveRoom(t))
		} else {
			next.Reluctant = m.Reluctant
		}
		if next != *m {
			changes = append(changes, &kringv1.SetMemberStatesCommand_MemberStateChange{
				NodeId: string(m.Node), StoreId: uint64(m.Store), BootCount: m.Boot, State: kringv1.MemberState(next.State),
				Full: next.Full, Reluctant: next.Reluctant,
			})
		}
	}
	return changes
}

// othersHaveRoom reports whether partitions could continue without a full node. If all disks fill together, they could not: leaving
// one out would gain minutes, and cost a copy. The full node then stays in sync, and receives the deletes that free its space.
func (v View) othersHaveRoom(t *ring.Table) bool {
	roomy := uint32(0)
	for i := range t.Members {
		if m := &t.Members[i]; v.Standing(m) < ring.StandingFull && v.diskRoom(m).Ample >= 0 {
			roomy++
		}
	}
	return roomy >= max(t.Settings.MinInSync, min(t.Settings.Replicas, 2))
}
