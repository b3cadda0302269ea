// Package tablerepair finds damage in Pebble's tables, and repairs it while the database is in use. It treats keys and records as
// bytes. The store knows what they mean (Rebuild).
//
// A damaged block may hide newer versions and deletions of any key in its range. So a repair replaces that range in all levels:
//
//  1. It finds the records of the range that Pebble cannot read, and fetches them from other replicas.
//  2. It stops all writes to Pebble, and advances the fetched records through the log to the applied position.
//  3. It writes all records of the range into new tables: the readable ones, the fetched ones, and those that follow from others.
//  4. Pebble replaces the range by these tables (excise.go).
package tablerepair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
)

// Rebuild is the store's part in the repair of one range. The repair calls the methods in this order.
type Rebuild interface {
	// ReplicatedSpans returns the parts of the range whose records other replicas have, in the order of their keys.
	ReplicatedSpans() []keyspan.Span
	// Admit returns an error if any of the gaps must not be fetched. Each gap lies within one of those parts.
	Admit(gaps []keyspan.Span) error
	// Fetch returns the first page of a gap from another replica.
	Fetch(ctx context.Context, gap keyspan.Span) (Patch, error)
	// Freeze stops all writes to Pebble, brings Pebble and the patches to the applied position, and runs replace.
	Freeze(patches []Patch, replace func() error) error
	// Write writes all records of the range into new tables, and returns their paths. It runs within Freeze.
	Write(read Reader) (paths []string, err error)
	// End ends the repair of the range, and returns the error to report. If err is nil, Pebble has taken the tables.
	End(err error) error
}

// Patch has all records of a range, as of one position in their partition's log.
type Patch struct {
	Span    keyspan.Span
	Applied uint64
	Records map[string][]byte // indexed by their keys in Pebble
}

// Reader calls f for the records of s in order.
type Reader func(s keyspan.Span, f func(key, record []byte) error) error

// Repair tries once to repair some tables, and returns how many it has repaired. It calls begin for each range to replace. It
// calls forget for each table that needs no repair, or no further one.
func (t Tables) Repair(ctx context.Context, numbers []uint64, begin func(keyspan.Span) Rebuild, forget func(number uint64)) (repaired int, err error) {
	bad, spans, err := t.findDamage(ctx, numbers, forget)
	if err != nil {
		return 0, err
	}
	var failure error
	for _, s := range keyspan.Merge(spans) {
		b := begin(s)
		failure = cmp.Or(failure, b.End(t.replaceSpan(ctx, s, b)))
	}
	left, _, err := t.findDamage(ctx, bad, forget)
	if err != nil {
		return 0, err
	}
	if len(left) > 0 {
		failure = cmp.Or(failure, errors.New("more of it has become unreadable"))
		err = fmt.Errorf("%s is damaged: %w", t.Table(slices.Min(left), nil).Path(), failure)
	}
	return len(bad) - len(left), err
}

// findDamage returns the tables that have ranges to replace, and these ranges. It passes the other tables to forget.
func (t Tables) findDamage(ctx context.Context, numbers []uint64, forget func(uint64)) (bad []uint64, all []keyspan.Span, err error) {
	for _, number := range numbers {
		spans, err := t.spansToReplace(ctx, number)
		switch {
		case err != nil:
			return nil, nil, err
		case len(spans) > 0:
			bad, all = append(bad, number), append(all, spans...)
		default:
			forget(number)
		}
	}
	return bad, all, nil
}

// spansToReplace returns the ranges to replace in one table.
func (t Tables) spansToReplace(ctx context.Context, number uint64) ([]keyspan.Span, error) {
	levels, err := t.DB.SSTables()
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	table := t.Table(number, func(int) error { return ctx.Err() })
	parts, excised := table.liveSpans(levels)
	if len(parts) > 0 {
		err = table.Verify()
	}
	if !diskio.IsUnreadable(err) {
		return nil, err
	}
	spans, err := table.damagedSpans(parts, excised)
	if err != nil {
		return nil, err
	}
	// A compaction may have deleted the file meanwhile, which is no damage.
	if levels, err = t.DB.SSTables(); err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	if inUse, _ := table.liveSpans(levels); len(inUse) == 0 {
		return nil, nil
	}
	return spans, nil
}

// replaceSpan does all steps for one range. It replaces all of it or nothing. An excision that ends within a damaged
// block would lose records, because Pebble ignores the failed read when it looks for the bounds of what remains.
func (t Tables) replaceSpan(ctx context.Context, s keyspan.Span, b Rebuild) error {
	var gaps []keyspan.Span
	for _, part := range b.ReplicatedSpans() {
		gap, err := t.unreadableSpanIn(part)
		if err != nil {
			return err
		}
		if !gap.Empty() {
			gaps = append(gaps, gap)
		}
	}
	if err := b.Admit(gaps); err != nil {
		return err
	}
	var patches []Patch
	for _, gap := range gaps {
		for !gap.Empty() {
			patch, err := b.Fetch(ctx, gap)
			if err != nil {
				return err
			}
			patches, gap.From = append(patches, patch), patch.Span.To
		}
	}
	return b.Freeze(patches, func() error {
		paths, err := b.Write(func(s keyspan.Span, f func(key, record []byte) error) error { return t.visitPatched(patches, s, f) })
		if err != nil {
			return err
		}
		return t.Excisions.replace(t.DB, s, paths)
	})
}

// unreadableSpanIn returns the part of s between the first and the last record that Pebble cannot read; empty: it can read all.
func (t Tables) unreadableSpanIn(s keyspan.Span) (gap keyspan.Span, err error) {
	return findUnreadableSpan(s, func(forward bool, visit func(key []byte)) error {
		iter, err := t.DB.NewIter(&pebble.IterOptions{LowerBound: s.From, UpperBound: s.To})
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		first, next := iter.First, iter.Next
		if !forward {
			first, next = iter.Last, iter.Prev
		}
		for valid := first(); valid; valid = next() {
			visit(iter.Key())
		}
		return diskio.WrapPebbleError(cmp.Or(iter.Error(), iter.Close()))
	})
}

// visitPatched calls f for the records of s in order. It takes them from the patches, and from Pebble where there is none.
func (t Tables) visitPatched(patches []Patch, s keyspan.Span, f func(key, record []byte) error) error {
	for _, p := range patches {
		covered := s.Intersect(p.Span)
		if covered.Empty() {
			continue
		}
		if err := t.visitLocal(keyspan.Span{From: s.From, To: covered.From}, f); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(p.Records)) {
			if key := []byte(name); covered.Has(key) {
				if err := f(key, p.Records[name]); err != nil {
					return err
				}
			}
		}
		s.From = covered.To
	}
	return t.visitLocal(s, f)
}

func (t Tables) visitLocal(s keyspan.Span, f func(key, record []byte) error) (err error) {
	if s.Empty() {
		return nil
	}
	iter, err := t.DB.NewIter(&pebble.IterOptions{LowerBound: s.From, UpperBound: s.To})
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	defer func() { err = cmp.Or(err, diskio.WrapPebbleError(iter.Close())) }()
	for valid := iter.First(); valid; valid = iter.Next() {
		record, err := iter.ValueAndErr()
		if err == nil {
			err = f(iter.Key(), record)
		}
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	return diskio.WrapPebbleError(iter.Error())
}
