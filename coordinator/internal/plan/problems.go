package plan

import (
	"time"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Doubtful reports whether status reports should show m as down. A suspect node counts as down before the leader
// decides anything, so that operators see a dead node early. Without the leader's view, or if the leader started to
// listen recently, m's state in the partition map counts.
func (v View) Doubtful(m *ring.Member) bool {
	c, seen := v[m.Node]
	if !seen {
		return m.State == ring.MemberDown
	}
	return c.Health == Failed || c.Health == Suspect && (!c.Unheard || m.State == ring.MemberDown)
}

// ProblemOf returns the worst problem of p and since when it has existed, or nil. Most times were decided together with
// the changes, so a new leader returns the same.
func ProblemOf(s *state.State, v View, now time.Time, p *ring.Partition) *kringv1.PartitionProblem {
	live, firstDown, lastDown := 0, s.PartitionShort[p.ID], int64(0)
	var primaryDown int64
	for _, r := range p.InSync {
		since, down := downSince(s, v, now, p, r)
		if !down {
			live++
			continue
		}
		if firstDown == 0 || since < firstDown {
			firstDown = since
		}
		lastDown = max(lastDown, since)
		if r == p.Primary {
			primaryDown = max(since, 1)
		}
	}
	out := &kringv1.PartitionProblem{Partition: uint32(p.ID)}
	switch {
	case live == 0:
		out.Kind, out.SinceUnixMillis = kringv1.PartitionProblem_KIND_OFFLINE, lastDown
	case primaryDown != 0:
		out.Kind, out.SinceUnixMillis = kringv1.PartitionProblem_KIND_LEADERLESS, primaryDown
	case live < min(int(s.Table.Settings.MinInSync), len(p.InSync)):
		// The other replicas may not leave the in-sync set, so no write commits although there is a primary.
		out.Kind, out.SinceUnixMillis = kringv1.PartitionProblem_KIND_LEADERLESS, lastDown
	case live+len(Filter(p.Joining, func(r ring.Replica) bool { return v.Follows(s.Table, p, r) })) < int(s.Table.Settings.Replicas):
		out.Kind, out.SinceUnixMillis = kringv1.PartitionProblem_KIND_UNDER_REPLICATED, firstDown
	default:
		return nil
	}
	return out
}

// downSince returns since when an in-sync replica of p is unavailable: its node went down or sent its last heartbeat.
// For a replaced disk it returns the time of p's last change.
func downSince(s *state.State, v View, now time.Time, p *ring.Partition, r ring.Replica) (millis int64, down bool) {
	m := s.Table.Member(r.Node)
	switch {
	case !s.Table.Holds(r):
		return s.PartitionChanged[p.ID], true
	case !v.Doubtful(m):
		return 0, false
	case m.State == ring.MemberDown:
		return s.MemberSince[r.Node], true
	}
	return now.Add(-v[r.Node].Silence).UnixMilli(), true
}
