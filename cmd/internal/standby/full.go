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
	maxAheadBytes = 32 << 20 // of the keys that a lookAhead remembers
	aheadKeyBytes = 64       // that a key takes there, besides its own
)

var errFull = errors.New("a disk of this standby is full: see kring status")

func isFull(err error) bool {
	p := (*rest.Problem)(nil)
	return errors.As(err, &p) && p.Status == http.StatusInsufficientStorage
}

// lookAhead lets the deletes of the source pass the older writes that do not fit into a full standby.
type lookAhead struct {
	reached *readback.Place // the deletes up to this cut are applied; nil: none
	deleted map[string]bool // some keys that do not exist at that cut
	bytes   int
}

// makeRoom applies the deletes and the tokens of all cuts that the target has.
func (a *applier) makeRoom(ctx context.Context) error {
	if err := a.checkKeys(ctx); err != nil || a.look().GetApplied() == nil {
		return err
	}
	l, from := a.ahead, readingOf(a.look())
	from.Loaded = a.proof.loaded
	a.ahead = lookAhead{} // it holds only at the end of a cut
	if l.holds(a.look()) {
		from.Applied, from.Applying = l.reached, nil
	} else {
		l = lookAhead{deleted: make(map[string]bool)}
	}
	_, err := a.source.Follow(ctx, from, func(s *readback.Step) error {
		l.note(s)
		if err := a.saveProgress(ctx, func(p *progress) { p.Applying = s.Toward }); err != nil {
			return err
		}
		return a.apply(ctx, s, slices.DeleteFunc(s.Records, func(r *record) bool { return !isDelete(r) }))
	})
	if err == nil {
		a.ahead = l
	}
	return err
}

func isDelete(r *record) bool { return r.GetKind() == kringv1.BackupRecord_KIND_DELETED }

func (l *lookAhead) note(s *readback.Step) {
	l.reached = s.Toward
	for _, r := range s.Records {
		switch key := string(r.GetKey()); {
		case !isDelete(r) && l.deleted[key]:
			delete(l.deleted, key)
			l.bytes -= len(key) + aheadKeyBytes
		case isDelete(r) && !l.deleted[key] && l.bytes < maxAheadBytes:
			l.deleted[key], l.bytes = true, l.bytes+len(key)+aheadKeyBytes
		}
	}
}

func (l *lookAhead) holds(p *progress) bool {
	return l.reached != nil && proto.Equal(l.reached, p.GetApplying())
}

// omit removes the writes from the records of a step that a delete replaces before the keys are those of a cut again.
func (l *lookAhead) omit(p *progress, records []*record) []*record {
	if !l.holds(p) {
		return records
	}
	return slices.DeleteFunc(records, func(r *record) bool { return !isDelete(r) && l.deleted[string(r.GetKey())] })
}
