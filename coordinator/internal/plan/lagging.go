package plan

import (
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// A sidelined copy that does not follow the log is no redundancy. Once its node is out, the partition gets another
// copy, also in a zone that has one. The sidelined copy then stays only for the sake of its zone (replicasToKeep).

// minLagDuration is how long a copy must have been behind before it stops counting. A new primary needs a moment to
// report which copies follow. The times add up, because a copy behind a thin link catches up now and then.
const minLagDuration = time.Second

type copyKey struct {
	partition ring.PartitionID
	node      ring.NodeID
}

// lagTracker has the time for which each sidelined copy on a node that is out has been behind.
type lagTracker struct {
	behind     map[copyKey]time.Duration
	observedAt time.Time
}

// observe returns the tracker for in, and the copies that are behind and have been so for minLagDuration. A nil tracker
// assumes that of all copies that are behind. So a new leader agrees with the old one.
func (old *lagTracker) observe(in *Input, now time.Time) (*lagTracker, laggingCopies) {
	t, next, lasting := in.Table, &lagTracker{map[copyKey]time.Duration{}, now}, laggingCopies{}
	elapsed, before := minLagDuration, map[copyKey]time.Duration(nil)
	if old != nil {
		elapsed, before = min(now.Sub(old.observedAt), minLagDuration/2), old.behind
	}
	for i := range t.Members {
		m := &t.Members[i]
		if !m.Sidelined || !in.Out[m.Node] {
			continue
		}
		var ids []ring.PartitionID
		for j := range t.Partitions {
			p, key := &t.Partitions[j], copyKey{ring.PartitionID(j), m.Node}
			if !p.IsJoining(m.Replica()) {
				continue
			}
			next.behind[key] = before[key]
			if in.View[p.Primary.Node].Health != Healthy || in.View[m.Node].Follows.Has(p.ID) {
				continue
			}
			next.behind[key] += elapsed
			if next.behind[key] >= minLagDuration {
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
	if len(p.Joining) == 0 || !slices.ContainsFunc(s.holders, isOut) {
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
