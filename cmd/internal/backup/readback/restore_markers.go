package readback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// pinBackup keeps the backup from being pruned: with a note for runs that ask this cluster, and with a pin for all others. A
// restore may have only the right to read the target, so it continues without the pin.
func (r *restoreRun) pinBackup(ctx context.Context) error {
	if err := r.claimRange(ctx); err != nil {
		return err
	}
	own := archive.Pin{Moment: r.manifest.Moment.UnixMilli(), StartMillis: time.Now().UnixMilli(), ClusterHash: archive.ShortHash(r.clusterID), PrefixHash: archive.ShortHash(string(r.ToPrefix))}
	r.pins = []archive.Pin{own}
	for _, p := range r.catalog.Listing.Pins() {
		if p.ClusterHash == own.ClusterHash && p.PrefixHash == own.PrefixHash { // an earlier run has left this pin
			r.pins = append(r.pins, p)
		}
	}
	if err := r.target.Put(ctx, own.Name(), nil); err != nil {
		r.pins = r.pins[1:]
		if r.manifest.Cluster != r.clusterID {
			r.Notify(fmt.Sprintf("make sure that no other cluster prunes this backup during the restore: %v", err))
		}
	}
	return nil
}

// unpinBackup reverses pinBackup, which opens the range, except for some prefixes.
func (r *restoreRun) unpinBackup(ctx context.Context, keepClosed [][]byte) error {
	req := r.progressRequest(len(r.manifest.Partitions))
	req.Forget, req.KeepClosed = true, keepClosed
	notes, err := r.cluster.UpdateNotes(ctx, req)
	if err != nil {
		return err
	}
	for _, p := range r.pins {
		if err := r.target.Delete(ctx, p.Name()); err != nil && !errors.Is(err, target.ErrRefused) {
			r.Notify(fmt.Sprintf("pruning may spare this backup for some days: %v", err))
		}
	}
	if r.claim.note.GetClosed() {
		awaitOpen(ctx, r.cluster, r.ToPrefix, notes.GetFence(), r.Notify)
	}
	return nil
}

// unpinAfterFailure removes the pin of a run that has written nothing, also after an interruption. If an earlier
// run has written keys, their range stays closed.
func (r *restoreRun) unpinAfterFailure(ctx context.Context) {
	if r.claim.holder == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), archive.CoordinatorTimeout)
	defer cancel()
	own, err := r.checkStillOwner(ctx) // the answer to the claim may have been lost
	if err == nil && r.isUnwritten(own) {
		r.claim.note = own
		err = r.unpinBackup(ctx, nil)
	}
	if err != nil && !errors.Is(err, errRangeLost) {
		r.Notify(fmt.Sprintf("this restore may count as not finished, and keep its range closed, until "+
			"'kring restore --abandon': %v", err))
	}
}

func (r *restoreRun) reportProgress(ctx context.Context, done int) error {
	_, err := r.cluster.UpdateNotes(ctx, r.progressRequest(done))
	return err
}

func (r *restoreRun) progressRequest(done int) *kringv1.NoteBackupRequest {
	return &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{
		ToPrefix: r.ToPrefix, Options: r.hashWithSource(r.manifest), MomentUnixMillis: r.point.Moment.UnixMilli(),
		Done: uint32(done), Partitions: uint32(len(r.manifest.Partitions)),
		Holder: r.claim.holder, Fence: r.claim.note.GetFence(),
	}}
}

// markAsSuccessor allows the cluster to continue the target's backups, unless the old cluster has saved more during the restore. It
// reports whether that has worked.
func (r *restoreRun) markAsSuccessor(ctx context.Context) bool {
	var marker string
	now, err := archive.ReadCatalog(ctx, r.target, r.RunOptions, time.Now())
	if err == nil {
		marker, err = now.SuccessorMarker(ctx, r.clusterID)
	}
	switch {
	case err != nil:
	case marker != r.successorMarker:
		r.Notify(fmt.Sprintf("cluster %s still saves into %s, so give this cluster a target of its own", now.LastBackup().Cluster, r.target))
		return false
	case !now.Listing.Has(marker):
		err = r.target.Put(ctx, marker, nil)
	}
	if err != nil {
		r.Notify(fmt.Sprintf("the first backup of this cluster to this target needs --take-over: %v", err))
	}
	return err == nil
}
