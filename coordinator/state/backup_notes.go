package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	maxRestoreNotes    = 64
	maxContinuousNotes = 16
	maxUsedTargets     = 64
)

// updateBackupNotes applies the command. The notes are replaced and never modified, because others read them.
func (s *State) updateBackupNotes(index uint64, now int64, c *kringv1.NoteBackupRequest) error {
	next := &kringv1.BackupNotes{
		// A moment in the future would silence the alert for old backups.
		NewestUnixMillis: max(min(s.Backups.GetNewestUnixMillis(), now), min(c.GetBackupUnixMillis(), now)),
		Restores:         slices.Clone(s.Backups.GetRestores()),
		Losses:           updateLossNotes(s.Backups.GetLosses(), c.GetLosses()),
		UsedTargets:      addUsedTarget(s.Backups.GetUsedTargets(), c.GetTargetHash()),
	}
	continuous, err := updateContinuousNotes(Streams(s.Backups), now, c)
	if err != nil {
		return err
	}
	for _, n := range continuous {
		next.StreamUnixMillis = min(cmp.Or(next.StreamUnixMillis, n.GetSavedUnixMillis()), n.GetSavedUnixMillis())
		if n.GetTarget() != nil { // otherwise the state is that of older releases
			next.Streams = continuous
		}
	}
	fence := s.Table.Settings.Fence
	number := max(index, fence.Number+1)
	if next.Restores, fence.Restoring, err = updateRestores(next.Restores, fence, number, now, c); err != nil {
		return err
	}
	if len(next.Restores) > maxRestoreNotes || len(fence.Restoring) > restoring.MaxBytes {
		return kverr.Newf(kverr.BadRequest,
			"%d restores are not finished: complete some, or run 'kring restore --abandon'", len(next.Restores)-1)
	}
	if fence != s.Table.Settings.Fence {
		fence.Number = number
		s.setFence(index, fence)
	}
	s.Backups = next
	return nil
}

// addUsedTarget returns the most recently used targets after a backup into one; 0: there was no backup.
func addUsedTarget(used []uint64, target uint64) []uint64 {
	if target == 0 {
		return used
	}
	used = append(slices.DeleteFunc(slices.Clone(used), func(t uint64) bool { return t == target }), target)
	return used[max(len(used)-maxUsedTargets, 0):]
}

// Streams returns a note for each continuous backup that the cluster expects. The notes must not be modified.
func Streams(notes *kringv1.BackupNotes) []*kringv1.StreamNote {
	if len(notes.GetStreams()) == 0 && notes.GetStreamUnixMillis() != 0 {
		return []*kringv1.StreamNote{{SavedUnixMillis: notes.GetStreamUnixMillis()}}
	}
	return notes.GetStreams()
}

// updateContinuousNotes returns the notes of the continuous backups after a command.
func updateContinuousNotes(old []*kringv1.StreamNote, now int64, c *kringv1.NoteBackupRequest) (next []*kringv1.StreamNote, _ error) {
	target := c.GetStreamTarget()
	own := slices.IndexFunc(old, func(n *kringv1.StreamNote) bool { return proto.Equal(n.GetTarget(), target) })
	reports := c.GetStreamUnixMillis() > 0 && !c.GetForgetStream()
	for i, n := range old {
		saved, fence, level := n.GetSavedUnixMillis(), n.GetReadOnlyFence(), n.GetNewestLevel()
		switch {
		case c.GetForgetStream() && (n.GetTarget().GetName() == target.GetName() || target == nil && own < 0):
			continue
		case reports && own < 0 && n.GetTarget() == nil:
			// The continuous backup has probably named no target before its upgrade. If another one still names none, its note returns.
			continue
		case reports && i == own:
			saved, fence, level = max(saved, c.GetStreamUnixMillis()), max(fence, c.GetReadOnlyFence()), c.GetNewestLevel()
		}
		next = append(next, &kringv1.StreamNote{Target: n.GetTarget(), SavedUnixMillis: min(saved, now), ReadOnlyFence: fence, NewestLevel: level})
	}
	if reports && own < 0 {
		next = append(next, &kringv1.StreamNote{
			Target: proto.CloneOf(target), SavedUnixMillis: min(c.GetStreamUnixMillis(), now), ReadOnlyFence: c.GetReadOnlyFence(),
			NewestLevel: c.GetNewestLevel(),
		})
	}
	if len(next) > maxContinuousNotes {
		return nil, kverr.Newf(kverr.BadRequest, "the cluster watches at most %d continuous backups: retire one that 'kring status' "+
			"lists, with 'kring backup --abandon-stream TARGET'", maxContinuousNotes)
	}
	return next, nil
}

// raiseVersionFloors gives partitions a floor. Only a primary that is alone in its in-sync set can jump to one, so this is an
// override (ring.Override) that chooses the present primary. That loses nothing: the primary has every committed entry.
// The followers repeat the jump as joiners. The partition takes writes again once min_insync copies are in sync.
func (s *State) raiseVersionFloors(index uint64, now int64, c *kringv1.RaiseVersionsRequest) error {
	var decided []ring.Partition
	for i, at := range c.GetPartitions() {
		p := s.Table.Partition(ring.PartitionID(at.GetPartition()))
		if p == nil || i > 0 && c.GetPartitions()[i-1].GetPartition() >= at.GetPartition() {
			return kverr.Newf(kverr.BadRequest, "partition %d does not exist, or is out of order", at.GetPartition())
		}
		if p.Epoch != ring.Epoch(at.GetEpoch()) || len(p.Joining) > 0 {
			continue
		}
		next, err := ring.Override(*p, p.Epoch, p.Primary, max(c.GetAbove(), at.GetSeq()))
		if err != nil {
			return ChangeError(err)
		}
		decided = append(decided, next)
	}
	if len(decided) > 0 {
		s.setPartitions(index, now, decided)
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Count: uint32(len(decided)), Text: fmt.Sprintf(
			"a restore has raised the versions of %s", wording.Plural(len(decided), "partition"))})
	}
	return nil
}
