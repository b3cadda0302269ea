package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const maxLossNotes = 32

// recordRecoveryLoss records the loss of a forced recovery before any backup has seen it. It replaces the note of an
// earlier one, because both have the same last backup. A standby gets its keys back without an operator.
func (s *State) recordRecoveryLoss(now int64) {
	settings := s.Table.Settings
	if settings.Level < clusterlevel.History || settings.Fence.Standby() || s.Backups.GetNewestUnixMillis() == 0 {
		return
	}
	note := &kringv1.LossNote{MomentUnixMillis: now}
	for i := range s.Table.Partitions {
		note.Floors += s.Table.Partitions[i].SeqFloor
	}
	s.Backups = proto.CloneOf(s.Backups)
	held := slices.DeleteFunc(s.Backups.Losses, func(n *kringv1.LossNote) bool { return n.GetTarget() == "" })
	s.Backups.Losses = append(held, note)
}

// updateLossNotes returns the notes of losses after the report of a target, which may be nil.
func updateLossNotes(old []*kringv1.LossNote, r *kringv1.LossReport) []*kringv1.LossNote {
	if r == nil {
		return old
	}
	known := slices.Concat(r.GetHeldUnixMillis(), r.GetReleasedUnixMillis())
	next := slices.DeleteFunc(slices.Clone(old), func(n *kringv1.LossNote) bool {
		if n.GetTarget() == "" {
			return n.GetFloors() <= r.GetComparedFloors()
		}
		return n.GetTarget() == r.GetTarget() || slices.Contains(known, n.GetMomentUnixMillis())
	})
	for _, moment := range r.GetHeldUnixMillis() {
		next = append(next, &kringv1.LossNote{Target: r.GetTarget(), MomentUnixMillis: moment})
	}
	return next[max(len(next)-maxLossNotes, 0):]
}
