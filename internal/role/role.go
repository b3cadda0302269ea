// Package role has the rules for read-only clusters and standbys on which coordinators, nodes, gateways and commands must agree.
package role

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// A cut of a read-only cluster is a lease. A standby relies on it for ReadOnlyLeaseDuration. A cluster with a continuous backup takes
// writes again only ReadOnlyReleaseDelay after it has ended such cuts. The difference covers the clocks, and the way of the fence to the nodes.
const (
	ReadOnlyLeaseDuration = 10 * time.Second
	ReadOnlyReleaseDelay  = 15 * time.Second
)

// StillReadOnly reports whether a standby's progress proves that its source refuses writes now.
func StillReadOnly(p *kringv1.StandbyProgress, now time.Time) bool {
	return p.GetSourceReadOnly() && now.Sub(time.UnixMilli(p.GetMomentUnixMillis())).Abs() < ReadOnlyLeaseDuration
}

// IsAtConsistentCut reports whether the keys of a standby have exactly the state of one cut of its source.
func IsAtConsistentCut(n *kringv1.StandbyNote) bool {
	p := n.GetProgress()
	return !n.GetLost() && p.GetApplied() != nil && p.GetApplying() == nil && p.GetLoad() == nil
}

// NewerFence returns the later one of two fences of a cluster. A promotion is later than every fence without one, because coordinators
// whose directories were set back use numbers again.
func NewerFence(a, b ring.Fence) ring.Fence {
	if a.Promoted && !b.Promoted || a.Promoted == b.Promoted && a.Number > b.Number {
		return a
	}
	return b
}

// HasStandbyTokenFields reports whether a list of tokens has the fields that a standby sets from
// clusterlevel.StandbyRecord on.
func HasStandbyTokenFields(list *kringv1.AccessList) bool {
	return list.GetSourceUnixMillis() != 0 || len(list.GetRevoked()) > 0 || slices.ContainsFunc(list.GetTokens(), (*kringv1.Token).GetCopied)
}

// FenceStateOf returns the coordinators' answer to the calls of fence.proto.
func FenceStateOf(t *ring.Table, note *kringv1.StandbyNote, tokens *kringv1.AccessList) *kringv1.FenceState {
	s := &kringv1.FenceState{
		Fence: ringpb.FromFence(t.Settings.Fence), Standby: note, ClusterId: t.Settings.ClusterID, Level: t.Settings.Level,
		TokensUnixMillis: tokens.GetSourceUnixMillis(),
	}
	for i := range t.Members {
		s.Recoveries += uint64(t.Members[i].Store) + t.Members[i].Boot
	}
	for i := range t.Partitions {
		s.Recoveries += t.Partitions[i].SeqFloor + uint64(t.Partitions[i].Epoch.Restores())
		s.Restored = s.Restored || t.Partitions[i].Epoch.Restores() > 0
	}
	return s
}

// CutBetween describes the keys of a standby in the time between two states.
func CutBetween(before, after *kringv1.FenceState) *kringv1.StandbyCut {
	p := after.GetStandby().GetProgress()
	unchecked := p.GetRecoveries() != 0 && p.GetRecoveries() != after.GetRecoveries()
	if unchecked || before.GetRecoveries() != after.GetRecoveries() || !IsAtConsistentCut(before.GetStandby()) || !IsAtConsistentCut(after.GetStandby()) || after.GetFence().GetPromoted() ||
		!proto.Equal(before.GetStandby().GetProgress().GetApplied(), p.GetApplied()) {
		return new(kringv1.StandbyCut)
	}
	return &kringv1.StandbyCut{SourceUnixMillis: p.GetMomentUnixMillis(), TokensStale: p.GetTokensStale()}
}
