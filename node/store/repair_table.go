package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// A repair replaces the range of keys that a damaged table makes unreadable:
//
//  1. It finds the records of the range that Pebble cannot read, and fetches them from other replicas (patch.go).
//  2. It stops all writes to Pebble, and advances the fetched records through the log to the applied position.
//  3. It writes all records of the range into new tables: the readable ones, the fetched ones, and those that follow from
//     others (rebuild.go).
//  4. Pebble replaces the range by these tables (excise.go).

// repairTables repairs the listed tables.
func (r *repairer) repairTables(ctx context.Context, from repair.Source) (failure error) {
	m := &r.disk.damage
	m.mu.Lock()
	numbers := slices.Sorted(maps.Keys(m.tables))
	m.mu.Unlock()
	bad, err := r.badSpans(ctx, numbers)
	if err != nil || len(bad) == 0 {
		return err
	}
	var all []span
	for _, spans := range bad {
		all = append(all, spans...)
	}
	for _, s := range mergeSpans(all) {
		if err := r.replaceSpan(ctx, from, s); err != nil {
			failure = firstError(failure, r.disk.confine(err))
		}
	}
	left, err := r.badSpans(ctx, slices.Collect(maps.Keys(bad)))
	if err != nil {
		return err
	}
	m.repaired.Add(uint64(len(bad) - len(left)))
	if len(left) == 0 {
		return nil
	}
	first := tableCheck{disk: r.disk, number: slices.Min(slices.Collect(maps.Keys(left)))}
	return fmt.Errorf("%s is damaged: %w", first.path(), firstError(failure, errors.New("more of it has become unreadable")))
}

// badSpans returns the ranges to replace, by table. It removes the tables without any from the list of damage.
func (r *repairer) badSpans(ctx context.Context, numbers []uint64) (map[uint64][]span, error) {
	bad := make(map[uint64][]span)
	for _, number := range numbers {
		c := tableCheck{disk: r.disk, number: number, pace: func(int) error { return ctx.Err() }}
		parts, excised, err := c.parts()
		if err == nil && len(parts) > 0 {
			err = c.validate()
		}
		var spans []span
		if diskio.Unreadable(err) {
			spans, err = c.badSpans(parts, excised)
		}
		switch {
		case err != nil:
			return nil, err
		case len(spans) > 0:
			bad[number] = spans
		default:
			r.disk.damage.change(func() { delete(r.disk.damage.tables, number) })
		}
	}
	return bad, nil
}

// piece is the part of a range that lies in one key space of one generation of a partition.
type piece struct {
	span
	space      byte
	partition  ring.PartitionID
	generation uint32
	current    bool // otherwise a snapshot is being installed there
}

// piecesOf returns the pieces of s that may have records which are still needed, in the order of their keys.
func (r *repairer) piecesOf(s span) (pieces []piece) {
	d := r.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	add := func(id ring.PartitionID, generation uint32, current bool) {
		for _, space := range generationSpaces {
			if part := s.within(spanOf(appendPrefix(nil, space, id, generation))); !part.empty() {
				pieces = append(pieces, piece{part, space, id, generation, current})
			}
		}
	}
	for id, p := range d.partitions {
		if p != nil && p.run.last() > 0 {
			add(ring.PartitionID(id), p.generation, true)
		}
		if p != nil && p.complete > p.generation {
			add(ring.PartitionID(id), p.complete, false)
		}
	}
	for n := range d.installs {
		add(n.partition, n.generation, false)
	}
	slices.SortFunc(pieces, func(a, b piece) int { return bytes.Compare(a.from, b.from) })
	return pieces
}

// replaceSpan does all steps for one range.
func (r *repairer) replaceSpan(ctx context.Context, from repair.Source, s span) (err error) {
	d := r.disk
	b := &rebuild{repairer: r, span: s, values: newValueWriter(&d.files, d.log, &d.space, &d.options), tables: newTableWriter(d, 0, 0)}
	defer func() { err = firstError(err, b.values.seal(), b.tables.remove()) }()
	for _, p := range r.piecesOf(s) {
		if !p.current || !slices.Contains(itemSpaces[:], p.space) {
			continue
		}
		gap, err := r.gapIn(p.span)
		if err != nil {
			return err
		}
		if err := b.fetch(ctx, from, p, gap); err != nil {
			return err
		}
	}
	if err := b.prepare(); err != nil {
		return err
	}
	return b.finish()
}

// gapIn returns the part of s between the first and the last record that Pebble cannot read; empty: it can read all.
func (r *repairer) gapIn(s span) (gap span, err error) {
	return findGap(s, func(forward bool, visit func(key []byte)) error {
		iter, err := r.disk.db.NewIter(&pebble.IterOptions{LowerBound: s.from, UpperBound: s.to})
		if err != nil {
			return diskio.DataError(err)
		}
		first, next := iter.First, iter.Next
		if !forward {
			first, next = iter.Last, iter.Prev
		}
		for valid := first(); valid; valid = next() {
			visit(iter.Key())
		}
		return diskio.DataError(firstError(iter.Error(), iter.Close()))
	})
}
