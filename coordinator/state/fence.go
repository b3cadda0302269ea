package state

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// fenceTransitions has the modes that may follow each mode.
var fenceTransitions = map[ring.FenceMode][]ring.FenceMode{
	ring.FenceOpen:      {ring.FenceClosing},
	ring.FenceClosing:   {ring.FenceOpen, ring.FenceClosing, ring.FenceReadOnly},
	ring.FenceReadOnly:  {ring.FenceOpen, ring.FenceStandby},
	ring.FenceStandby:   {ring.FenceStandby, ring.FencePromoting},
	ring.FencePromoting: {ring.FenceStandby, ring.FencePromoting, ring.FenceOpen},
}

var fenceEventTexts = map[ring.FenceMode]string{
	ring.FenceOpen:      "the cluster takes writes",
	ring.FenceReadOnly:  "the cluster is read-only",
	ring.FenceStandby:   "the cluster is a standby",
	ring.FencePromoting: "the promotion of the standby has begun",
}

// changeFence applies the command. If the fence has another number, nothing changes: the caller sees that in the answer.
func (s *State) changeFence(index uint64, now int64, c *kringv1.ChangeFenceRequest) error {
	old := s.Table.Settings.Fence
	switch {
	case c.GetNumber() != old.Number:
		return nil
	case c.GetNext() == nil && old.Standby() && c.GetTokens() != nil:
		return s.replaceCopiedTokens(index, now, c.GetTokens())
	case c.GetNext() == nil:
		return nil
	}
	f := ringpb.ToFence(c.GetNext())
	promotes := old.Standby() && !f.Closed()
	f.Number, f.Promoted = max(index, old.Number+1), old.Promoted || promotes
	if !c.GetReplacesRanges() || !old.Standby() {
		f.Restoring = old.Restoring
	}
	f.Loading = f.Standby() && (old.Loading || f.Loading && !old.Standby())
	withdraws := old.Mode == ring.FenceReadOnly && f.Mode == ring.FenceClosing && s.supportsStandbyRecord() // see role.ReadOnlyLeaseDuration
	switch {
	case !withdraws && !slices.Contains(fenceTransitions[old.Mode], f.Mode):
		return kverr.Newf(kverr.Conflict, "the fence cannot change from mode %d to mode %d", old.Mode, f.Mode)
	case f.Standby() && old.Promoted:
		return kverr.New(kverr.Conflict, "this cluster was promoted, and never becomes a standby again")
	case promotes && !c.GetAbandon() && !role.IsAtConsistentCut(s.Standby):
		return kverr.New(kverr.Conflict, "the keys of the standby are not those of one moment: run the command again")
	}
	s.setFence(index, f)
	if promotes { // the source's closed ranges are now this cluster's
		s.syncRestoreNotes(now)
	}
	if f.Standby() && (s.Standby == nil || !old.Standby()) {
		s.Standby = &kringv1.StandbyNote{NotedUnixMillis: now, CurrentUnixMillis: now}
	}
	if text := fenceEventTexts[f.Mode]; text != "" && f.Mode != old.Mode {
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: text})
	}
	return nil
}

func (s *State) setFence(index uint64, f ring.Fence) {
	next := *s.Table
	next.Version, next.Settings.Fence = index, f
	s.Table = &next
}

func (s *State) supportsStandbyRecord() bool {
	return s.Table.Settings.Level >= clusterlevel.StandbyRecord
}

// updateStandbyNote applies the command. The note is replaced and never modified, because others read it.
func (s *State) updateStandbyNote(index uint64, now int64, c *kringv1.NoteStandbyRequest) {
	f, p := s.Table.Settings.Fence, c.GetProgress()
	if !f.Standby() || f.Number != c.GetNumber() || p.GetReport() <= s.Standby.GetProgress().GetReport() {
		return
	}
	next := s.mutableStandbyNote()
	if moment := p.GetMomentUnixMillis(); moment != next.GetProgress().GetMomentUnixMillis() {
		next.CurrentUnixMillis = min(moment, now) // a moment in the future would hide a stopped source
	}
	next.Progress, next.NotedUnixMillis, next.Lost = proto.CloneOf(p), now, next.GetLost() && !c.GetBeginsLoad()
	next.ApplierLevel = c.GetNewestLevel()
	if f.Loading && p.GetApplied() != nil {
		f.Loading = false // the number stays, because the applier continues to write under it
		s.setFence(index, f)
	}
}

// mutableStandbyNote replaces the note by a copy, and returns that for changes.
func (s *State) mutableStandbyNote() *kringv1.StandbyNote {
	s.Standby = cmp.Or(proto.CloneOf(s.Standby), new(kringv1.StandbyNote))
	return s.Standby
}

// markStandbyLost records that a standby may lack writes that its progress counts.
func (s *State) markStandbyLost() {
	if s.Table.Settings.Fence.Standby() {
		s.mutableStandbyNote().Lost = true
	}
}
