package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

const repairPageBytes = 256 << 10 // size of the items in a page, unless one item is larger

var errReplayIncomplete = errors.New("store: the log has not been applied again since the start")

// ReadRange ends the page before a damaged record. So replicas with damage in different places can complete each other.
func (r *repairer) ReadRange(want repair.Range) (page repair.Page, err error) {
	d := r.store
	if len(want.From) == 0 || !slices.Contains(snapshotKeySpaces[:], want.From[0]) || want.Partition >= ring.MaxPartitions ||
		len(want.To) > 0 && (want.To[0] != want.From[0] || bytes.Compare(want.From, want.To) >= 0) {
		return page, fmt.Errorf("%w: the range from %x to %x", ErrMalformed, want.From, want.To)
	}
	if err := d.rlockIfOpen(); err != nil {
		return page, err
	}
	defer d.closeMu.RUnlock()
	var position Sums
	view, prefix, err := d.openSumsView(want.Partition, &position)
	if err != nil {
		return page, err
	}
	defer func() { err = firstError(view.checkNotExcised(err), diskio.WrapPebbleError(view.Close())) }()
	if position.Unsettled {
		return page, errReplayIncomplete
	}
	prefix[0] = want.From[0]
	s := keyspan.Span{From: slices.Concat(prefix, want.From[1:]), To: prefixEnd(prefix)}
	if len(want.To) > 0 {
		s.To = slices.Concat(prefix, want.To[1:])
	}
	page.Applied = position.Applied
	err = d.recordIfLocalDamage(r.fillPage(view, s, &page))
	if n := len(page.Items); isLocalDamage(err) && n > 0 {
		page.Next, err = keyspan.Successor(page.Items[n-1].Key), nil
	}
	return page, err
}

func (r *repairer) fillPage(view *view, s keyspan.Span, page *repair.Page) (err error) {
	iter, err := view.NewIter(&pebble.IterOptions{LowerBound: s.From, UpperBound: s.To})
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	for valid, size := iter.First(), 0; valid; valid = iter.Next() {
		if knob.Reached("store.repair-page", size, repairPageBytes) {
			page.Next = appendItemKey(nil, iter.Key())
			return nil
		}
		record, err := iter.ValueAndErr()
		var f decodedRecord
		if err == nil && s.From[0] == keySpaceData {
			err = f.decode(iter.Key(), record)
		}
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		item, err := r.store.toItem(&r.store.valueFiles, iter.Key(), record, f.ptr, new(itemArena))
		if err != nil {
			return err
		}
		page.Items, size = append(page.Items, repair.Item(item)), size+len(item.Key)+len(item.Value)
	}
	return diskio.WrapPebbleError(iter.Error())
}

// Admit asks about every gap, so that one attempt finds all copies to delete.
func (r *rangeRebuild) Admit(gaps []keyspan.Span) (failure error) {
	for _, gap := range gaps {
		id := partitionOf(gap.From)
		if err := r.source.Admit(id); err != nil && failure == nil {
			failure = fmt.Errorf("partition %d: %w", id, err)
		}
	}
	return failure
}

// Fetch leaves the checksums of the records invalid, until catchUpPatch.
func (r *rangeRebuild) Fetch(ctx context.Context, gap keyspan.Span) (p tablerepair.Patch, err error) {
	id := partitionOf(gap.From)
	want := repair.Range{Partition: id, From: appendItemKey(nil, gap.From)}
	if bytes.HasPrefix(gap.To, gap.From[:dataKeyPrefixBytes]) {
		want.To = appendItemKey(nil, gap.To)
	}
	page, err := r.source.Range(ctx, want)
	if err != nil {
		return p, fmt.Errorf("the records of partition %d from key %q on cannot be fetched: %w", id, want.From[1:], err)
	}
	p = tablerepair.Patch{Span: gap, Applied: page.Applied, Records: make(map[string][]byte, len(page.Items))}
	if len(page.Next) > 0 {
		p.Span.To = appendRecordKey(nil, id, generationOf(gap.From), page.Next)
	}
	if p.Span.Empty() || bytes.Compare(p.Span.To, gap.To) > 0 {
		return p, fmt.Errorf("%w: a page of partition %d ends outside of its range", ErrMalformed, id)
	}
	return p, r.addItems(p, page.Items)
}

// addItems adds the items of a page to its patch. Their large values go to value files.
func (r *rangeRebuild) addItems(p tablerepair.Patch, items []repair.Item) error {
	d := r.store
	for _, received := range items {
		item := Item(received)
		_, decoded, err := checkItem(&item)
		if err != nil {
			return err
		}
		value := decoded.Value
		key, record := appendRecordKey(nil, partitionOf(p.Span.From), generationOf(p.Span.From), item.Key), item.Value
		if !p.Span.Has(key) {
			return fmt.Errorf("%w: item %x is outside of its page", ErrMalformed, item.Key)
		}
		if len(value) >= d.options.SeparateBytes && d.valueSeparation.Load() {
			at, err := r.values.add(value)
			if err != nil {
				return err
			}
			record = appendPointer(bytes.Clone(record[:len(record)-len(value)-crcBytes]), 0, key, at)
		}
		r.hasLostValues = r.hasLostValues || isLostItem(&item)
		p.Records[string(key)] = bytes.Clone(record)
		r.fetchedBytes += len(key) + len(record)
		d.damage.fetchedBytes.Add(uint64(len(item.Key) + len(item.Value)))
	}
	if r.fetchedBytes > maxRebuildBytes {
		return repair.ErrTooLarge
	}
	return r.checkFreeSpace()
}

// catchUpPatch brings p to the applied position, and gives its records their checksums. Applies must wait.
func (r *rangeRebuild) catchUpPatch(p *tablerepair.Patch) error {
	d, id := r.store, partitionOf(p.Span.From)
	for applied := d.LastApplied(id); p.Applied != applied; {
		readings, err := d.pinHistory(id, p.Applied, applied, repairPageBytes)
		if len(readings) == 0 {
			return firstError(err, fmt.Errorf("the log of partition %d does not lead from entry %d to %d", id, p.Applied, applied))
		}
		encoded, err := d.log.Load(readings)
		if err != nil {
			return d.handleAppliedReadError(err)
		}
		for _, payload := range encoded {
			var e entry.Entry
			if err := entry.Decode(payload, &e); err != nil {
				return err
			}
			if err := applyToPatch(p, d.db, &e); err != nil {
				return err
			}
		}
	}
	for key, record := range p.Records {
		updateChecksum([]byte(key), record)
	}
	return nil
}

// applyToPatch does to a patch what Store.Apply does to the data.
func applyToPatch(p *tablerepair.Patch, db *pebble.DB, e *entry.Entry) (err error) {
	id, generation := partitionOf(p.Span.From), generationOf(p.Span.From)
	change := func(e *entry.Entry) {
		key := appendDataKey(nil, id, generation, e.Key)
		if e.Op == entry.OpPut && p.Span.Has(key) {
			p.Records[string(key)] = appendValue(nil, key, e)
		} else {
			delete(p.Records, string(key))
		}
	}
	p.Applied = e.Seq
	if e.Op.ChangesKey() {
		change(e)
	}
	for i := range e.Parts {
		change(&e.Parts[i])
	}
	for slot, record := range txnSlotChanges(id, generation, e) {
		if key := appendPendingKey(nil, id, generation, slot); record != nil && p.Span.Has(key) {
			p.Records[string(key)] = record
		} else {
			delete(p.Records, string(key))
		}
	}
	if e.Idempotency == nil {
		return nil
	}
	b := db.NewBatch()
	defer func() { err = firstError(err, b.Close()) }()
	if err := addAnswer(b, id, generation, e, 0, new([]byte)); err != nil {
		return err
	}
	for reader := b.Reader(); ; {
		kind, key, value, ok, err := reader.Next()
		switch {
		case err != nil || !ok:
			return err
		case kind == pebble.InternalKeyKindDelete:
			delete(p.Records, string(key))
		case p.Span.Has(key):
			p.Records[string(key)] = bytes.Clone(value)
		}
	}
}
