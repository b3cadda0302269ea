package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

const pageBytes = 256 << 10 // of the items in a page, unless one item is larger

var errUnsettled = errors.New("store: the log has not been applied again since the start")

// ReadRange ends the page before a damaged record. So replicas with damage in different places can complete each other.
func (r *repairer) ReadRange(want repair.Range) (page repair.Page, err error) {
	d := r.disk
	if len(want.From) == 0 || !slices.Contains(itemSpaces[:], want.From[0]) || want.Partition >= ring.MaxPartitions ||
		len(want.To) > 0 && (want.To[0] != want.From[0] || bytes.Compare(want.From, want.To) >= 0) {
		return page, fmt.Errorf("%w: the range from %x to %x", ErrMalformed, want.From, want.To)
	}
	if err := d.enter(); err != nil {
		return page, err
	}
	defer d.open.RUnlock()
	var position Sums
	view, prefix, err := d.beginSums(want.Partition, &position)
	if err != nil {
		return page, err
	}
	defer func() { err = firstError(view.check(err), diskio.DataError(view.Close())) }()
	if position.Unsettled {
		return page, errUnsettled
	}
	prefix[0] = want.From[0]
	s := span{slices.Concat(prefix, want.From[1:]), prefixEnd(prefix)}
	if len(want.To) > 0 {
		s.to = slices.Concat(prefix, want.To[1:])
	}
	page.Applied = position.Applied
	err = d.confine(r.fillPage(view, s, &page))
	if n := len(page.Items); isConfined(err) && n > 0 {
		page.Next, err = successor(page.Items[n-1].Key), nil
	}
	return page, err
}

func (r *repairer) fillPage(view *view, s span, page *repair.Page) (err error) {
	iter, err := view.NewIter(&pebble.IterOptions{LowerBound: s.from, UpperBound: s.to})
	if err != nil {
		return diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	for valid, size := iter.First(), 0; valid; valid = iter.Next() {
		if size >= pageBytes {
			page.Next = appendItemKey(nil, iter.Key())
			return nil
		}
		record, err := iter.ValueAndErr()
		var f found
		if err == nil && s.from[0] == spaceData {
			err = f.decode(iter.Key(), record)
		}
		if err != nil {
			return diskio.DataError(err)
		}
		item, err := r.disk.toItem(iter.Key(), record, f.at)
		if err != nil {
			return err
		}
		page.Items, size = append(page.Items, repair.Item(item)), size+len(item.Key)+len(item.Value)
	}
	return diskio.DataError(iter.Error())
}

// patch has all records of a range of one piece, as of one position in the partition's log.
type patch struct {
	piece
	applied uint64
	records map[string][]byte // by their keys in Pebble; their checksums are not valid
}

// fetch adds patches for the gap in a piece.
func (b *rebuild) fetch(ctx context.Context, from repair.Source, p piece, gap span) error {
	for !gap.empty() {
		want := repair.Range{Partition: p.partition, From: appendItemKey(nil, gap.from)}
		if bytes.HasPrefix(gap.to, gap.from[:dataKeyPrefixBytes]) {
			want.To = appendItemKey(nil, gap.to)
		}
		page, err := from.Range(ctx, want)
		if err != nil {
			return fmt.Errorf("the records of partition %d from key %q on cannot be fetched: %w", p.partition, want.From[1:], err)
		}
		p.span = gap
		if len(page.Next) > 0 {
			p.to = appendRecordKey(nil, p.partition, p.generation, page.Next)
		}
		if p.empty() || bytes.Compare(p.to, gap.to) > 0 {
			return fmt.Errorf("%w: a page of partition %d ends outside of its range", ErrMalformed, p.partition)
		}
		if err := b.addPage(p, &page); err != nil {
			return err
		}
		gap.from = p.to
	}
	return nil
}

// addPage adds the patch for a page. Its large values go to value files.
func (b *rebuild) addPage(p piece, page *repair.Page) error {
	d := b.disk
	next := patch{piece: p, applied: page.Applied, records: make(map[string][]byte, len(page.Items))}
	for _, received := range page.Items {
		item := Item(received)
		_, value, err := checkItem(&item)
		if err != nil {
			return err
		}
		key, record := appendRecordKey(nil, p.partition, p.generation, item.Key), item.Value
		if !p.has(key) {
			return fmt.Errorf("%w: item %x is outside of its page", ErrMalformed, item.Key)
		}
		if len(value) >= d.options.SeparateBytes && d.separating.Load() {
			at, err := b.values.add(value)
			if err != nil {
				return err
			}
			record = appendPointer(bytes.Clone(record[:len(record)-len(value)-crcBytes]), 0, key, at)
		}
		b.lostValues = b.lostValues || isLostItem(&item)
		next.records[string(key)] = bytes.Clone(record)
		b.fetched += len(key) + len(record)
		d.damage.fetchedBytes.Add(uint64(len(item.Key) + len(item.Value)))
	}
	b.patches = append(b.patches, next)
	if b.fetched > maxRebuildBytes {
		return repair.ErrTooLarge
	}
	return b.checkRoom()
}

// advance brings p to the applied position. Applies must wait.
func (p *patch) advance(d *disk) error {
	for applied := d.LastApplied(p.partition); p.applied != applied; {
		readings, err := d.pinHistory(p.partition, p.applied, applied, pageBytes)
		if len(readings) == 0 {
			return firstError(err, fmt.Errorf("the log of partition %d does not lead from entry %d to %d", p.partition, p.applied, applied))
		}
		encoded, err := d.log.Load(readings)
		if err != nil {
			return d.distrustApplied(err)
		}
		for _, b := range encoded {
			var e entry.Entry
			if err := entry.Decode(b, &e); err != nil {
				return err
			}
			if err := p.apply(d.db, &e); err != nil {
				return err
			}
		}
	}
	return nil
}

// apply does to the patch what Store.Apply does to the data.
func (p *patch) apply(db *pebble.DB, e *entry.Entry) (err error) {
	p.applied = e.Seq
	if e.Op.ChangesKey() {
		p.change(e)
	}
	for i := range e.Parts {
		p.change(&e.Parts[i])
	}
	b := db.NewBatch()
	defer func() { err = firstError(err, b.Close()) }()
	if err := addIndexes(b, p.partition, p.generation, e, 0, new([]byte)); err != nil {
		return err
	}
	for reader := b.Reader(); ; {
		kind, key, value, ok, err := reader.Next()
		switch {
		case err != nil || !ok:
			return err
		case kind == pebble.InternalKeyKindDelete:
			delete(p.records, string(key))
		case p.has(key):
			p.records[string(key)] = bytes.Clone(value)
		}
	}
}

func (p *patch) change(e *entry.Entry) {
	key := appendDataKey(nil, p.partition, p.generation, e.Key)
	if e.Op == entry.OpPut && p.has(key) {
		p.records[string(key)] = appendValue(nil, key, e)
	} else {
		delete(p.records, string(key))
	}
}
