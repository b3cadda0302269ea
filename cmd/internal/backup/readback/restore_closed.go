package readback

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/ring"
)

// If a restore was not finished at the chosen moment, that moment has a part of its range, which no client has ever
// seen. A later restore writes none of those keys, and leaves their range closed, for another moment to fill.

// checkClosedRanges sets keptClosed. It refuses a range that it cannot keep closed, or that is all of the restore.
func (r *restoreRun) checkClosedRanges() error {
	hasOwner := r.claim.note.GetFence() != 0 && r.claim.note.GetClosed()
	wouldOwn := r.DryRun && !r.Merge && r.claim.notes.GetLevel() >= clusterlevel.RestoreOwners
	for closed := range restoring.Prefixes(r.settings.ClosedRanges()) {
		if !restoring.Overlap(closed, string(r.Prefix)) {
			continue
		}
		kept := slices.Concat(r.ToPrefix, []byte(closed[min(len(r.Prefix), len(closed)):]))
		fits := len(r.keptClosed) < restoring.MaxKeptClosed && len(kept) <= ring.MaxKeyBytes
		isPart := len(closed) > len(r.Prefix) && fits
		if !isPart || !hasOwner && !wouldOwn {
			return fmt.Errorf("at %s, the restore of the keys%s was not finished, so that moment has only a part of "+
				"them: select an earlier or a later one with --at, or other keys with --prefix",
				archive.FormatMoment(r.dataMoment()), describePrefix([]byte(closed)))
		}
		r.keptClosed = append(r.keptClosed, kept)
	}
	return nil
}

// staysClosed reports whether a key of the cluster lies in keptClosed.
func (r *restoreRun) staysClosed(key []byte) bool {
	return slices.ContainsFunc(r.keptClosed, func(prefix []byte) bool { return bytes.HasPrefix(key, prefix) })
}
