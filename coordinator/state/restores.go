package state

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// The fence says who owns the range of a restore, and whether it is closed. The note of the restore only repeats that,
// because the nodes keep the fence when the coordinators lose their notes.

var (
	errOtherOwner = kverr.New(kverr.Conflict, "this run does not own the range of its restore: see 'kring status'. "+
		"Only the command of this release can resume a restore that it has begun")
	errOverlap = kverr.New(kverr.Conflict,
		"the range overlaps that of an unfinished restore: complete that one, or run 'kring restore --abandon'")
)

// updateRestores returns the notes of restores and their ranges after a command. It may modify the slice, but no note.
// A claim is a compare-and-set, like changeFence: number is that of the next fence.
func updateRestores(
	notes []*kringv1.RestoreNote, f ring.Fence, number uint64, now int64, c *kringv1.NoteBackupRequest,
) (_ []*kringv1.RestoreNote, ranges string, _ error) {
	r := proto.CloneOf(c.GetRestore())
	if r == nil || c.Claim != nil && c.GetClaim() != f.Number {
		return notes, f.Restoring, nil
	}
	own := restoring.Find(f.Restoring, string(r.GetToPrefix()))
	isOwn := func(n *kringv1.RestoreNote) bool { return string(n.GetToPrefix()) == own.Prefix }
	switch {
	case c.GetForget() && !slices.ContainsFunc(notes, isOwn) && r.GetFence() != 0: // a repeat
		return notes, f.Restoring, nil
	case c.Claim != nil:
		own.Owner, r.Fence = number, number
	case r.GetFence() != own.Owner:
		return nil, "", errOtherOwner
	}
	isWritten := func(n *kringv1.RestoreNote) bool { return isOwn(n) && !n.GetUnwritten() }
	r.Unwritten = c.Claim != nil && !slices.ContainsFunc(notes, isWritten)
	notes = slices.DeleteFunc(notes, isOwn)
	if c.GetForget() {
		ranges = restoring.Set(f.Restoring, restoring.Range{Prefix: own.Prefix, Open: true})
		for _, prefix := range c.GetKeepClosed() {
			if !own.Open && own.Owner != 0 {
				ranges = restoring.Set(ranges, restoring.Range{Prefix: string(prefix)})
				notes = addMissingNotes(notes, ranges, now)
			}
		}
		return notes, ranges, nil
	}
	conflicts := func(n *kringv1.RestoreNote) bool {
		return (c.Claim != nil || n.GetFence() != 0) && restoring.Overlap(string(n.GetToPrefix()), own.Prefix)
	}
	if slices.ContainsFunc(notes, conflicts) {
		return nil, "", errOverlap
	}
	own.Open = own.Open && !c.GetCloseRange()
	r.Closed, r.NotedUnixMillis = !own.Open, now
	return append(notes, r), restoring.Set(f.Restoring, own), nil
}

// addMissingNotes gives each range a note, so that an operator can see, complete and abandon its restore.
func addMissingNotes(notes []*kringv1.RestoreNote, ranges string, now int64) []*kringv1.RestoreNote {
	for r := range restoring.Ranges(ranges) {
		hasPrefix := func(n *kringv1.RestoreNote) bool { return string(n.GetToPrefix()) == r.Prefix }
		if !slices.ContainsFunc(notes, hasPrefix) {
			notes = append(notes, &kringv1.RestoreNote{
				ToPrefix: []byte(r.Prefix), NotedUnixMillis: now, Closed: !r.Open, Fence: r.Owner,
			})
		}
	}
	return notes
}

// syncRestoreNotes replaces the notes by ones that agree with the fence.
func (s *State) syncRestoreNotes(now int64) {
	ranges := s.Table.Settings.Fence.Restoring
	s.Backups = proto.CloneOf(s.Backups)
	if ranges != "" {
		s.Backups = cmp.Or(s.Backups, new(kringv1.BackupNotes))
		s.Backups.Restores = addMissingNotes(s.Backups.Restores, ranges, now)
	}
	for _, n := range s.Backups.GetRestores() {
		r := restoring.Find(ranges, string(n.GetToPrefix()))
		n.Closed, n.Fence, n.Unwritten = !r.Open, r.Owner, false
	}
}

// markRestoresInherited marks the notes that come from the coordinators' backup. The fence comes from the nodes.
func (s *State) markRestoresInherited(now int64) {
	if s.Table.Settings.Level < clusterlevel.Revisions {
		return
	}
	s.syncRestoreNotes(now)
	for _, n := range s.Backups.GetRestores() {
		n.Inherited = true
	}
}
