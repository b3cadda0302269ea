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

// hold keeps the backup from being pruned: with a note for runs that ask this cluster, and with a pin for all others. A
// restore may have only the right to read the target, so it continues without the pin.
func (r *restoring) hold(ctx context.Context) error {
	r.held = true // also if the answer is lost
	if err := r.note(ctx, r.first, false); err != nil {
		return err
	}
	own := archive.Pin{Moment: r.m.Moment.UnixMilli(), Since: time.Now().UnixMilli(), Cluster: archive.ShortHash(r.id), Keys: archive.ShortHash(string(r.ToPrefix))}
	r.pins = []archive.Pin{own}
	for _, p := range r.catalog.Sizes.Pins() {
		if p.Cluster == own.Cluster && p.Keys == own.Keys { // of an earlier run
			r.pins = append(r.pins, p)
		}
	}
	if err := r.target.Put(ctx, own.Name(), nil); err != nil {
		r.pins = r.pins[1:]
		if r.m.Cluster != r.id {
			r.Say(fmt.Sprintf("make sure that no other cluster prunes this backup during the restore: %v", err))
		}
	}
	return nil
}

// release ends hold.
func (r *restoring) release(ctx context.Context) error {
	if err := r.note(ctx, len(r.m.Partitions), true); err != nil {
		return err
	}
	for _, p := range r.pins {
		if err := r.target.Delete(ctx, p.Name()); err != nil && !errors.Is(err, target.ErrRefused) {
			r.Say(fmt.Sprintf("pruning may spare this backup for some days: %v", err))
		}
	}
	return nil
}

// giveUp ends the hold of a run that has written nothing, also after an interruption.
func (r *restoring) giveUp(ctx context.Context) {
	if !r.held || r.resumes {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), archive.NoteTimeout)
	defer cancel()
	if err := r.release(ctx); err != nil {
		r.Say(fmt.Sprintf("'kring status' may show this restore as not finished, until 'kring restore --abandon': %v", err))
	}
}

func (r *restoring) note(ctx context.Context, done int, finished bool) error {
	_, err := r.cluster.Note(ctx, &kringv1.NoteBackupRequest{Forget: finished, Restore: &kringv1.RestoreNote{
		ToPrefix: r.ToPrefix, Options: r.Hash(), MomentUnixMillis: r.point.Moment.UnixMilli(), Done: uint32(done), Partitions: uint32(len(r.m.Partitions)),
	}})
	return err
}

// succeed allows the cluster to continue the target's backups, unless the old cluster has saved more during the restore. It
// reports whether that has worked.
func (r *restoring) succeed(ctx context.Context) bool {
	var marker string
	now, err := archive.ReadCatalog(ctx, r.target, r.RunOptions, time.Now())
	if err == nil {
		marker, err = now.SuccessorMarker(ctx, r.id)
	}
	switch {
	case err != nil:
	case marker != r.successor:
		r.Say(fmt.Sprintf("cluster %s still saves into %s, so give this cluster a target of its own", now.Last().Cluster, r.target))
		return false
	case !now.Sizes.Has(marker):
		err = r.target.Put(ctx, marker, nil)
	}
	if err != nil {
		r.Say(fmt.Sprintf("the first backup of this cluster to this target needs --take-over: %v", err))
	}
	return err == nil
}
