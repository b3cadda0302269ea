package backup

import (
	"bytes"
	"context"
	"maps"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// cursor returns records in the order of their keys, and then nil.
type cursor func() (*record, error)

// walk calls visit for each key that a partition had at the moment, in order. It holds one page of each scan in memory,
// and the last change of each key in the log.
func (r *reader) walk(ctx context.Context, partition int, visit func(*record) error) error {
	next := cursor(func() (*record, error) { return nil, nil })
	for _, l := range r.layers[partition] {
		changes, err := r.changes(ctx, l.log)
		if err != nil {
			return err
		}
		next = withChanges(r.withValues(r.pages(ctx, l.scan), next), changes)
	}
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

// pages returns the records of some pages that have the prefix.
func (r *reader) pages(ctx context.Context, pages []*page) cursor {
	var records []record
	return func() (_ *record, err error) {
		for len(records) > 0 || len(pages) > 0 {
			if len(records) == 0 {
				if records, err = r.read(ctx, pages[0]); err != nil {
					return nil, err
				}
				pages = pages[1:]
				continue
			}
			rec := &records[0]
			records = records[1:]
			if bytes.HasPrefix(rec.Key, r.prefix) {
				return rec, nil
			}
		}
		return nil, nil
	}
}

// changes returns the last record of each key in pages of the log, sorted.
func (r *reader) changes(ctx context.Context, pages []*page) ([]*record, error) {
	last := make(map[string]*record)
	for next := r.pages(ctx, pages); ; {
		rec, err := next()
		if err != nil {
			return nil, err
		}
		if rec == nil {
			return slices.SortedFunc(maps.Values(last), func(a, b *record) int { return bytes.Compare(a.Key, b.Key) }), nil
		}
		// Without the copy, one record would keep its whole page in memory.
		if last[string(rec.Key)], err = detach(rec); err != nil {
			return nil, err
		}
	}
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
				return nil, damaged(manifestName(r.m.Moment), "it lacks the value of the key %.100q", rec.Key)
			case bytes.Equal(old.Key, rec.Key):
				return old, nil
			}
		}
	}
}

// withChanges applies sorted changes to a state.
func withChanges(state cursor, changes []*record) cursor {
	var ahead *record // of state, not returned yet
	return func() (rec *record, err error) {
		for {
			if ahead == nil {
				if ahead, err = state(); err != nil {
					return nil, err
				}
			}
			if len(changes) == 0 || ahead != nil && bytes.Compare(ahead.Key, changes[0].Key) < 0 {
				rec, ahead = ahead, nil
				return rec, nil
			}
			rec, changes = changes[0], changes[1:]
			if bytes.Equal(ahead.GetKey(), rec.Key) {
				ahead = nil
			}
			if rec.Kind != kringv1.BackupRecord_KIND_DELETED {
				return rec, nil
			}
		}
	}
}
