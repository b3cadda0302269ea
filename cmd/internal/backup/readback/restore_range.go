package readback

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A restore that is no merge closes its range to clients (package restoring). The coordinators close it when they store
// the note of the restore, and open it when they remove that note.

// Cluster is what a restore needs of a cluster. rest.BackupClient implements it.
type Cluster interface {
	archive.Cluster
	// HasKeysAfterFence is HasKeys, once all nodes obey a fence and the writes from before it have ended.
	HasKeysAfterFence(ctx context.Context, prefix []byte, fence uint64) (bool, error)
}

// mustStartEmpty reports whether this run has found its range empty, and relies on that. A resumed restore keeps its
// range as it is, because it may have begun as a merge.
func (r *restoreRun) mustStartEmpty() bool { return !r.Merge && !r.isResumed }

// checkNoOverlap refuses a range that overlaps the closed range of another restore, which would keep the keys of this
// one in place of its own.
func (r *restoreRun) checkNoOverlap(notes *kringv1.BackupNotes) error {
	for _, n := range notes.GetRestores() {
		other := n.GetToPrefix()
		overlaps := bytes.HasPrefix(other, r.ToPrefix) != bytes.HasPrefix(r.ToPrefix, other) // equal ranges resume
		if n.GetClosed() && overlaps && !r.DryRun {
			return fmt.Errorf("the restore of the keys%s is not finished, and its range overlaps this one: "+
				"complete it, or forget it:\n%s", describePrefix(other), abandonCommand(other))
		}
	}
	return nil
}

// beginNote stores the first note of this run, which closes the range if it must start empty.
func (r *restoreRun) beginNote(ctx context.Context) error {
	req := r.progressRequest(r.firstPartition)
	req.CloseRange = r.mustStartEmpty()
	notes, err := r.cluster.UpdateNotes(ctx, req)
	if err != nil {
		return err
	}
	if r.isClosedIn(notes) {
		r.closingFence = notes.GetFence()
	} else if req.CloseRange {
		r.Notify(fmt.Sprintf("below cluster level %d, the range stays open to clients: the restore fails if they "+
			"write one of its keys first", clusterlevel.ClosedRanges))
	}
	return nil
}

func (r *restoreRun) isClosedIn(notes *kringv1.BackupNotes) bool {
	return slices.ContainsFunc(notes.GetRestores(), func(n *kringv1.RestoreNote) bool {
		return n.GetClosed() && bytes.Equal(n.GetToPrefix(), r.ToPrefix)
	})
}

// awaitClosed returns when no client can reach the range any more. Only then is it certain that the range is empty.
func (r *restoreRun) awaitClosed(ctx context.Context) error {
	if r.closingFence == 0 {
		return nil
	}
	occupied, err := r.cluster.HasKeysAfterFence(ctx, r.ToPrefix, r.closingFence)
	if err == nil && occupied && r.mustStartEmpty() {
		return r.occupiedError()
	}
	return err
}

func (r *restoreRun) occupiedError() error {
	return fmt.Errorf("the cluster has keys%s: --merge adds the missing ones, --overwrite also replaces the others, "+
		"and --to-prefix restores beside them", describePrefix(r.ToPrefix))
}

// awaitOpen returns when the nodes serve a range again, so that the next command finds its keys.
func awaitOpen(ctx context.Context, c Cluster, prefix []byte, fence uint64, notify func(string)) {
	ctx, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
	defer cancel()
	if _, err := c.HasKeysAfterFence(ctx, prefix, fence); err != nil {
		notify(fmt.Sprintf("some nodes may not have opened the range to clients yet: %v", err))
	}
}

// checkNoClientWrote covers a range that should have been closed and was not: the cluster's level is too low, or an
// operator has abandoned this restore. kept is the number of users' keys that existed when their turn came.
func (r *restoreRun) checkNoClientWrote(ctx context.Context, kept int64) error {
	if !r.mustStartEmpty() || kept == 0 {
		return nil
	}
	notes, err := r.cluster.UpdateNotes(ctx, &kringv1.NoteBackupRequest{})
	if err != nil || r.isClosedIn(notes) { // a repeated request has met its own keys
		return err
	}
	r.unpinAfterFailure(ctx) // otherwise the same command would resume, and accept those keys
	return fmt.Errorf("%d keys of the backup existed when their turn came, so clients have probably written them "+
		"during the restore. All other keys are restored. Stop the clients and repeat the command with --overwrite, "+
		"or keep their values with --merge", kept)
}
