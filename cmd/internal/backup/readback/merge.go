package readback

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

type record = kringv1.BackupRecord

// cursor returns records in the order of their keys, and then nil.
type cursor func() (*record, error)

// LargeValueBytes is the size from which a walk reads a value of the log again, instead of keeping it in memory.
const LargeValueBytes = 1 << 20

// walk calls visit for each key that a partition had at the moment, in order. It holds one page of each scan in memory,
// and the last change of each key in the log.
func (r *reader) walk(ctx context.Context, partition int, visit func(*record) error) error {
	next, large := cursorOf(nil), make(map[*record]*archive.Page)
	for _, l := range r.layers[partition] {
		changes, err := r.latestChanges(ctx, l.log, large)
		if err != nil {
			return err
		}
		next = withChanges(r.withValues(r.pageCursor(ctx, l.scan), next), cursorOf(changes))
	}
	if r.spool != nil {
		next = withChanges(next, r.spool.changes(partition, r.prefix))
	}
	return next.each(func(rec *record) error {
		p := large[rec]
		if p == nil {
			return visit(rec)
		}
		return r.pageCursor(ctx, []*archive.Page{p}).each(func(whole *record) error {
			if !bytes.Equal(whole.Key, rec.Key) {
				return nil
			}
			return visit(whole)
		})
	})
}

func cursorOf(sorted []*record) cursor {
	return func() (rec *record, _ error) {
		if len(sorted) > 0 {
			rec, sorted = sorted[0], sorted[1:]
		}
		return rec, nil
	}
}

func (next cursor) each(visit func(*record) error) error {
	for {
		rec, err := next()
		if err != nil || rec == nil {
			return err
		}
		if err := visit(rec); err != nil {
			return err
		}
	}
}

func (r *reader) pageCursor(ctx context.Context, pages []*archive.Page) cursor {
	return recordsOf(pages, r.prefix, func(p *archive.Page) ([]record, error) { return r.readPage(ctx, p) })
}

// recordsOf returns the records of some pages that have a prefix.
func recordsOf(pages []*archive.Page, prefix []byte, read func(*archive.Page) ([]record, error)) cursor {
	var records []record
	return func() (_ *record, err error) {
		for len(records) > 0 || len(pages) > 0 {
			if len(records) == 0 {
				if records, err = read(pages[0]); err != nil {
					return nil, err
				}
				pages = pages[1:]
				continue
			}
			rec := &records[0]
			records = records[1:]
			if bytes.HasPrefix(rec.Key, prefix) {
				return rec, nil
			}
		}
		return nil, nil
	}
}

// latestChanges returns the last record of each key in pages of the log, sorted. The record of a large value has only its key, and large
// gets its page.
func (r *reader) latestChanges(ctx context.Context, pages []*archive.Page, large map[*record]*archive.Page) ([]*record, error) {
	last := make(map[string]*record)
	for _, p := range pages {
		err := r.pageCursor(ctx, []*archive.Page{p}).each(func(rec *record) (err error) {
			kept := &record{Key: slices.Clone(rec.Key)}
			if len(rec.Value) >= LargeValueBytes {
				large[kept] = p
			} else {
				kept, err = archive.CloneRecord(rec) // without the copy, one record would keep its whole page in memory
			}
			last[string(rec.Key)] = kept
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.SortedFunc(maps.Values(last), func(a, b *record) int { return bytes.Compare(a.Key, b.Key) }), nil
}

// withValues replaces the unchanged keys of a scan by their records in the state before it.
func (r *reader) withValues(scan, before cursor) cursor {
	return func() (*record, error) {
		rec, err := scan()
		if err != nil || rec.GetKind() != kringv1.BackupRecord_KIND_UNCHANGED {
			return rec, err
		}
		for {
			switch old, err := before(); {
			case err != nil:
				return nil, err
			case old == nil:
				return nil, archive.Damagef(archive.ManifestName(r.manifest.Moment), "it lacks the value of the key %.100q", rec.Key)
			case bytes.Equal(old.Key, rec.Key):
				return old, nil
			}
		}
	}
}

// withChanges applies changes to a state.
func withChanges(state, changes cursor) cursor {
	next := mergeCursors(state, changes)
	return func() (*record, error) {
		for {
			if rec, err := next(); err != nil || rec.GetKind() != kringv1.BackupRecord_KIND_DELETED {
				return rec, err
			}
		}
	}
}

// mergeCursors merges two cursors. If both have a key, it returns the record of newer.
func mergeCursors(older, newer cursor) cursor {
	var old, change *record // not returned yet
	return func() (rec *record, err error) {
		if old == nil {
			if old, err = older(); err != nil {
				return nil, err
			}
		}
		if change == nil {
			if change, err = newer(); err != nil {
				return nil, err
			}
		}
		if change == nil || old != nil && bytes.Compare(old.Key, change.Key) < 0 {
			rec, old = old, nil
			return rec, nil
		}
		if old != nil && bytes.Equal(old.Key, change.Key) {
			old = nil
		}
		rec, change = change, nil
		return rec, nil
	}
}
