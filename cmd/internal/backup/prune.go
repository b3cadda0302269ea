package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// prune deletes the backups before the newest keep complete ones, and then the data files that no backup needs. It
// returns the number of deleted backups. A keep of 0 deletes nothing.
//
// The backup of an unfinished restore stays, because the newer ones may lack the keys that the restore has not written yet.
// prune calls notes only if it has a backup to delete.
func (w *writer) prune(ctx context.Context, keep int, notes func() (*kringv1.BackupNotes, error)) (deleted int, err error) {
	if keep == 0 {
		return 0, nil
	}
	sizes, err := w.target.List(ctx)
	if err != nil {
		return 0, err
	}
	// The claim has lasted until after the listing, so that has no file of a newer run.
	if err := w.checkClaim(ctx); err != nil {
		return 0, err
	}
	needed, unknown := make(map[string]bool), false
	need := func(m *manifest) {
		for _, f := range m.Files {
			needed[f.Name] = true
		}
	}
	need(w.m)
	for _, moment := range slices.Backward(moments(sizes)) {
		if keep == 0 {
			n, err := notes()
			if err != nil {
				return deleted, fmt.Errorf("cannot ask the coordinators whether a restore needs them: %w", err)
			}
			if !slices.ContainsFunc(n.GetRestores(), func(r *kringv1.RestoreNote) bool { return r.GetMomentUnixMillis() == moment.UnixMilli() }) {
				if err := w.target.Delete(ctx, manifestName(moment)); err != nil {
					return deleted, err
				}
				deleted++
				continue
			}
		}
		switch m, err := readManifest(ctx, w.target, manifestName(moment)); {
		case errors.Is(err, ErrDamaged):
			unknown = true // an operator may have a good copy of the manifest
		case err != nil:
			return deleted, err
		default:
			if need(m); keep > 0 && m.checkSizes(sizes) == nil {
				keep--
			}
		}
	}
	for name := range sizes {
		if dataName.MatchString(name) && !needed[name] && !unknown || strings.HasPrefix(name, target.Partial) {
			if err := w.target.Delete(ctx, name); err != nil {
				return deleted, err
			}
		}
	}
	return deleted, nil
}
