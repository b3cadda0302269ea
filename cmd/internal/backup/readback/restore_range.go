package readback

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A run claims its range with its first note, and releases it by removing that note. Package restoring has the rules.
// A run that resumes a restore takes the range over, because it cannot know whether the earlier run has ended. Every
// other run is refused.

// maxClaimAttempts bounds the claims that fail because restores of other ranges have changed the fence.
const maxClaimAttempts = 32

var errRangeLost = errors.New("another run has taken over the range of this restore, or an operator has abandoned " +
	"it: see 'kring status'")

// Cluster is what a restore needs of a cluster. rest.BackupClient implements it.
type Cluster interface {
	archive.Cluster
	// HasKeysAfterFence is HasKeys, once all nodes obey a fence and the writes from before it have ended.
	HasKeysAfterFence(ctx context.Context, prefix []byte, fence uint64) (bool, error)
}

// rangeClaim is a run's right to its range.
type rangeClaim struct {
	holder   uint64               // the random ID of the run; 0: it has sent no claim
	notes    *kringv1.BackupNotes // the coordinators' answer before the claim, or that to the claim
	note     *kringv1.RestoreNote // as the claim has stored it; nil: that is not known
	wasEmpty bool                 // the range had no keys before the claim
}

// findNote returns the note of a range, or nil.
func findNote(notes *kringv1.BackupNotes, prefix []byte) *kringv1.RestoreNote {
	for _, n := range notes.GetRestores() {
		if string(n.GetToPrefix()) == string(prefix) {
			return n
		}
	}
	return nil
}

// hasNoMoment reports whether there is a note, and it names no backup.
func hasNoMoment(n *kringv1.RestoreNote) bool { return n != nil && n.GetMomentUnixMillis() == 0 }

// checkNoOverlap names an unfinished restore whose range overlaps this one. The coordinators would refuse the claim.
func (r *restoreRun) checkNoOverlap(notes *kringv1.BackupNotes) error {
	for _, n := range notes.GetRestores() {
		other, own := string(n.GetToPrefix()), string(r.ToPrefix)
		if r.DryRun && !n.GetClosed() { // it claims nothing, and can read those keys
			continue
		}
		if other != own && restoring.Overlap(other, own) { // equal ranges resume
			return fmt.Errorf("the restore of the keys%s is not finished, and its range overlaps this one: "+
				"complete it, or forget it:\n%s", describePrefix(n.GetToPrefix()), abandonCommand(n.GetToPrefix()))
		}
	}
	return nil
}

// claimRange makes this run the owner of its range, unless its note has changed since the run has read it. A range with
// keys stays as open or closed as it is, because the restore may have begun as a merge.
func (r *restoreRun) claimRange(ctx context.Context) (err error) {
	c := &r.claim
	c.holder = rand.Uint64() | 1
	before := findNote(c.notes, r.ToPrefix)
	for range maxClaimAttempts {
		req := r.progressRequest(r.firstPartition)
		if hasNoMoment(before) && c.notes.GetLevel() >= clusterlevel.RestoreOwners {
			// The note outlives a failure, so it gets its moment only just before the first write.
			req.Restore = &kringv1.RestoreNote{ToPrefix: r.ToPrefix, Holder: c.holder}
		}
		req.Claim, req.CloseRange = new(c.notes.GetFence()), !r.Merge && c.wasEmpty
		if c.notes, err = r.cluster.UpdateNotes(ctx, req); err != nil {
			return err
		}
		switch now := findNote(c.notes, r.ToPrefix); {
		case c.holds(c.notes, now):
			c.note = now
			return nil
		case (now == nil) != (before == nil) || now.GetHolder() != before.GetHolder():
			return errors.New("another restore of these keys has just begun or ended: see 'kring status'")
		}
	}
	return errors.New("too many restores begin at once: run the command again")
}

// holds reports whether a note, which may be nil, is that of this claim. At a lower level, no note names its run.
func (c *rangeClaim) holds(notes *kringv1.BackupNotes, n *kringv1.RestoreNote) bool {
	if notes.GetLevel() < clusterlevel.RestoreOwners || c.note != nil && c.note.GetFence() == 0 {
		return n.GetFence() == 0 && (n.GetClosed() || !c.note.GetClosed())
	}
	return n.GetHolder() == c.holder || c.note != nil && n.GetFence() == c.note.GetFence()
}

// checkStillOwner returns the note of this run, or errRangeLost.
func (r *restoreRun) checkStillOwner(ctx context.Context) (*kringv1.RestoreNote, error) {
	notes, err := r.cluster.UpdateNotes(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return nil, err
	}
	if n := findNote(notes, r.ToPrefix); r.claim.holds(notes, n) {
		return n, nil
	}
	return nil, errRangeLost
}

// isUnwritten reports whether no run has written into the range of this run's note.
func (r *restoreRun) isUnwritten(own *kringv1.RestoreNote) bool {
	return own.GetUnwritten() || own.GetFence() == 0 && !r.isResumed
}

// awaitClaim returns when the writes of earlier owners have ended, and those of clients if the range is closed. Only
// then is it certain that the range is empty. A merge keeps what it finds, so it need not wait.
func (r *restoreRun) awaitClaim(ctx context.Context) error {
	replacesAsOwner := r.Overwrite && r.claim.note.GetFence() != 0
	if !r.claim.note.GetClosed() && !replacesAsOwner {
		return nil
	}
	occupied, err := r.cluster.HasKeysAfterFence(ctx, r.ToPrefix, r.claim.notes.GetFence())
	mustBeEmpty := !r.Merge && r.isUnwritten(r.claim.note)
	switch {
	case err != nil || !occupied:
		return err
	case mustBeEmpty:
		return r.occupiedError()
	case r.claim.note.GetClosed() && hasNoMoment(r.claim.note): // an earlier owner has written since resume
		return r.unknownKeysError()
	}
	return nil
}

func (r *restoreRun) occupiedError() error {
	return fmt.Errorf("the cluster has keys%s: --merge adds the missing ones, --overwrite also replaces the others, "+
		"and --to-prefix restores beside them", describePrefix(r.ToPrefix))
}

// unknownKeysError refuses a closed range that has keys of an unknown backup. Even Overwrite would keep those that this
// backup lacks.
func (r *restoreRun) unknownKeysError() error {
	const problem = "a restore of these keys is not finished, and this cluster does not know its backup, so " +
		"completing it could mix two backups"
	if len(r.ToPrefix) == 0 { // no command deletes all keys
		return fmt.Errorf("%s: restore into a new cluster. Or open this one with the keys that it has:\n%s",
			problem, abandonCommand(r.ToPrefix))
	}
	return fmt.Errorf("%s. Stop the clients of these keys, open and empty the range, and run the command again:\n"+
		"%s\nkring del --prefix %s", problem, abandonCommand(r.ToPrefix), wording.ShellWord(string(r.ToPrefix)))
}

// awaitOpen returns when the nodes serve a range again, so that the next command finds its keys.
func awaitOpen(ctx context.Context, c Cluster, prefix []byte, fence uint64, notify func(string)) {
	ctx, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
	defer cancel()
	if _, err := c.HasKeysAfterFence(ctx, prefix, fence); err != nil {
		notify(fmt.Sprintf("some nodes may not have opened the range to clients yet: %v", err))
	}
}
