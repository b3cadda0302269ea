package standby

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/rest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	maxEarlyDeleteBytes      = 32 << 20 // limits the keys that earlyDeletes remembers
	earlyDeleteOverheadBytes = 64       // the bytes that a key takes there, besides its own
)

var errDiskFull = errors.New("a disk of this standby is full: see kring status")

func isDiskFull(err error) bool {
	p := (*rest.Problem)(nil)
	return errors.As(err, &p) && p.Status == http.StatusInsufficientStorage
}

// earlyDeletes lets the deletes of the source pass the older writes that do not fit into a full standby.
type earlyDeletes struct {
	appliedThrough *readback.SegmentPosition // the deletes up to this cut are applied; nil: none
	deletedKeys    map[string]bool           // some keys that do not exist at that cut
	bytes          int
}

// applyDeletesEarly applies the deletes and the tokens of all cuts that the target has.
func (a *applier) applyDeletesEarly(ctx context.Context) error {
	if err := a.verifyStoredState(ctx); err != nil || a.cloneProgress().GetApplied() == nil {
		return err
	}
	l, from := a.earlyDeletes, readerStateOf(a.cloneProgress())
	from.LoadedBackup = a.verified.loadedBackup
	a.earlyDeletes = earlyDeletes{} // it holds only at the end of a cut
	if l.isValidFor(a.cloneProgress()) {
		from.Applied, from.Applying = l.appliedThrough, nil
	} else {
		l = earlyDeletes{deletedKeys: make(map[string]bool)}
	}
	_, err := a.source.Follow(ctx, from, func(s *readback.Step) error {
		l.recordStep(s)
		if err := a.saveProgress(ctx, func(p *progress) { p.Applying = s.TargetCut }); err != nil {
			return err
		}
		return a.applyRecords(ctx, s, slices.DeleteFunc(s.Records, func(r *record) bool { return !isDelete(r) }))
	})
	if err == nil {
		a.earlyDeletes = l
	}
	return err
}

func isDelete(r *record) bool { return r.GetKind() == kringv1.BackupRecord_KIND_DELETED }

func (d *earlyDeletes) recordStep(s *readback.Step) {
	d.appliedThrough = s.TargetCut
	for _, r := range s.Records {
		switch key := string(r.GetKey()); {
		case !isDelete(r) && d.deletedKeys[key]:
			delete(d.deletedKeys, key)
			d.bytes -= len(key) + earlyDeleteOverheadBytes
		case isDelete(r) && !d.deletedKeys[key] && d.bytes < maxEarlyDeleteBytes:
			d.deletedKeys[key], d.bytes = true, d.bytes+len(key)+earlyDeleteOverheadBytes
		}
	}
}

func (d *earlyDeletes) isValidFor(p *progress) bool {
	return d.appliedThrough != nil && proto.Equal(d.appliedThrough, p.GetApplying())
}

// dropSupersededWrites removes the writes from the records of a step that a delete replaces before the keys are those of a cut again.
func (d *earlyDeletes) dropSupersededWrites(p *progress, records []*record) []*record {
	if !d.isValidFor(p) {
		return records
	}
	return slices.DeleteFunc(records, func(r *record) bool { return !isDelete(r) && d.deletedKeys[string(r.GetKey())] })
}
