package plan

import (
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

// A sidelined copy that does not follow the log is no redundancy. Once its node is out, the partition gets another
// copy, also in a zone that has one. The sidelined copy then stays only for the sake of its zone (replicasToKeep).

// minLagDuration is how long a copy must be behind before it stops counting. A new primary needs a moment to report
// which copies follow.
const minLagDuration = 5 * time.Second

type copyKey struct {
	partition ring.PartitionID
	node      ring.NodeID
}

// lagTracker has the time since which each sidelined copy on a node that is out has been behind. The zero value has
// observed nothing, and assumes that such copies have been behind for long. So a new leader agrees with the old one.
type lagTracker map[copyKey]time.Time

// observe returns the tracker for in, and the copies that have been behind for at least minLagDuration.
func (old lagTracker) observe(in *Input, now time.Time) (lagTracker, laggingCopies) {
	t, next, lasting := in.Table, lagTracker{}, laggingCopies{}
	for i := range t.Members {
		m := &t.Members[i]
		if !m.Sidelined || !in.Out[m.Node] || t.Settings.Level < state.IntentLevel {
			continue
		}
		var ids []ring.PartitionID
		for j := range t.Partitions {
			p, key := &t.Partitions[j], copyKey{ring.PartitionID(j), m.Node}
			isReported := in.View[p.Primary.Node].Health == Healthy
			if !p.IsJoining(m.Replica()) || !isReported || in.View[m.Node].Follows.Has(p.ID) {
				continue
			}
			since, known := old[key]
			if !known && old != nil {
				since = now
			}
			next[key] = since
			if now.Sub(since) >= minLagDuration {
				ids = append(ids, p.ID)
			}
		}
		lasting[m.Node] = NewPartitionSet(ids)
	}
	return next, lasting
}

// laggingCopies has the partitions in which each node's copy is behind.
type laggingCopies map[ring.NodeID]PartitionSet

// discountedCopies returns the sidelined copies among s.holders that do not count: those that lag while another node is
// free, and those that other copies make up for. So a copy that catches up again does not displace the copy that was
// added for it. Otherwise each burst of writes would cause a move.
func (m *Plan) discountedCopies(p *ring.Partition, s *copyStatus) []ring.Replica {
	isOut := func(r ring.Replica) bool {
		c := m.member(r)
		return p.IsJoining(r) && c.Sidelined && c.out && !c.isDraining()
	}
	if m.settings.Level < state.IntentLevel || len(p.Joining) == 0 || !slices.ContainsFunc(s.holders, isOut) {
		return nil
	}
	lags := func(r ring.Replica) bool { return m.member(r).lagging.Has(p.ID) }
	current := Filter(slices.Concat(s.holders, s.joining), func(r ring.Replica) bool {
		return m.isLive(r) && !lags(r) && !m.isDraining(r)
	})
	staying := Filter(current, func(r ring.Replica) bool { return !m.member(r).evacuating && !m.isBeingReplaced(p, r) })
	hasFreeNode := slices.ContainsFunc(m.members, func(c planMember) bool {
		return c.standing <= ring.StandingAside && !c.lowDisk && !p.IsInSync(c.Replica()) && !p.IsJoining(c.Replica())
	})
	replicas := int(m.settings.Replicas)
	return Filter(s.holders, func(r ring.Replica) bool {
		return isOut(r) && (len(staying) >= replicas || lags(r) && (hasFreeNode || len(current) >= replicas))
	})
}
