package role

import (
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// UncertainSettingsText begins the event of restored coordinators that have found different settings of unknown age.
const UncertainSettingsText = "the restored coordinators cannot tell which settings are the newest"

// WithRevisedSettings returns s with the revision of other, and with the settings that the revision dates.
func WithRevisedSettings(s, other ring.Settings) ring.Settings {
	s.Revision, s.Replicas, s.MinInSync, s.DefaultTTLs, s.GroupSize = other.Revision, other.Replicas, other.MinInSync, other.DefaultTTLs, other.GroupSize
	return s
}

// MergeNewerSettings returns the settings of a partition map, without a step back behind those that a node has kept.
func MergeNewerSettings(mapped, kept ring.Settings) ring.Settings {
	if kept.Revision > mapped.Revision {
		mapped = WithRevisedSettings(mapped, kept)
	}
	mapped.Fence = NewerFence(kept.Fence, mapped.Fence)
	if mapped.Fence != (ring.Fence{}) || mapped.Revision != 0 {
		mapped.Level = max(mapped.Level, kept.Level)
	}
	return mapped
}

// CheckWritable returns an error unless the fence is open, and the partition map shows a partition that can take writes.
func CheckWritable(t *ring.Table, f ring.Fence) error {
	if f.Closed() {
		return kverr.New(kverr.ReadOnly, f.Reason())
	}
	if restoring.ClosesAll(f) {
		return restoring.ErrClosed
	}
	up := func(r ring.Replica) bool {
		m := t.Member(r.Node)
		return m != nil && m.Store == r.Store && m.State != ring.MemberDown
	}
	for i := 0; t != nil && i < len(t.Partitions); i++ {
		p, copies := &t.Partitions[i], uint32(0)
		for _, r := range p.InSync {
			if up(r) {
				copies++
			}
		}
		if up(p.Primary) && (p.Recovered || copies >= t.Settings.MinInSync) {
			return nil
		}
	}
	return kverr.New(kverr.Unavailable, "no partition of this cluster takes writes: see kring status")
}
