package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

const (
	// lostFileNumber is the file in the pointer of a value that a snapshot has brought without its bytes. No file has this
	// number, so the value counts as damaged.
	lostFileNumber = math.MaxUint64

	maxRetriedValues = 1024    // values that one repair asks for again
	repairBatchBytes = 4 << 20 // bytes of repaired values that become readable together
)

// repairValues repairs the listed values, and searches their files for more. A client may wait for a listed value, so
// new ones come first.
func (r *repairer) repairValues(ctx context.Context, from repair.Source) error {
	m := &r.store.damage
	again := m.pickValues(true, maxRetriedValues)
	failure := r.restoreValues(ctx, from, m.pickValues(false, maxDamagedValues))
	if files := m.unsearchedFiles(); len(files) > 0 {
		failure = errors.Join(failure, r.scrubValueFiles(ctx, from, files))
	}
	failure = firstError(failure, r.restoreValues(ctx, from, again))
	m.forgetRepairedFiles()
	return failure
}

// pickValues returns up to limit listed values, at random.
func (t *damageTracker) pickValues(tried bool, limit int) (picked []pointerSwap) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for at, v := range t.values {
		if v.repairFailed == tried && len(picked) < limit {
			picked = append(picked, pointerSwap{dataKey: v.dataKey, from: at})
		}
	}
	return picked
}

// unsearchedFiles returns the files to search. They count as pending until scrubValueFiles has ended.
func (t *damageTracker) unsearchedFiles() (files []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for number, unsearched := range t.files {
		if unsearched {
			files = append(files, number)
		}
	}
	return files
}

// forgetRepairedFiles leaves the files without damaged values to the collector again.
func (t *damageTracker) forgetRepairedFiles() {
	t.update(func() {
		needed := make(map[uint64]bool)
		for at := range t.values {
			needed[at.file] = true
		}
		maps.DeleteFunc(t.files, func(number uint64, unsearched bool) bool { return !unsearched && !needed[number] })
	})
}

// scrubValueFiles verifies all values in some files, and repairs the damaged ones. It reads all pointers, as a recount
// does.
func (r *repairer) scrubValueFiles(ctx context.Context, from repair.Source, files []uint64) (failure error) {
	d := r.store
	if err := d.flushStaged(true); err != nil {
		return err
	}
	missing := make(map[uint64]bool, len(files))
	for _, number := range files {
		missing[number] = d.valueFiles.markDamaged(number)
		// The file may still be a part of the log. A start would then fail on it.
		failure = firstError(failure, d.log.CheckSegment(number))
	}
	complete := true
	pause, _ := d.collector.beginPacedWork(ctx)
	for next := []byte{keySpaceData}; next != nil; {
		var suspects []pointerSwap
		var err error
		next, err = d.readPointers(next, func(dataKey, _ []byte, at valuePointer) {
			if _, ok := missing[at.file]; ok {
				suspects = append(suspects, pointerSwap{dataKey: bytes.Clone(dataKey), from: at})
			}
		})
		if err := firstError(d.recordIfLocalDamage(err), pause()); err != nil {
			return err
		}
		for _, s := range suspects {
			if _, err := d.valueFiles.appendValue(nil, s.from); err != nil || missing[s.from.file] {
				complete = d.damage.recordValue(s.dataKey, s.from) && complete
			}
		}
		failure = firstError(r.restoreValues(ctx, from, d.damage.pickValues(false, maxDamagedValues)), failure)
	}
	d.damage.update(func() {
		for _, number := range files {
			d.damage.files[number] = !complete
		}
	})
	return failure
}

// markDamaged keeps a file from becoming a log segment again. It reports whether the file has lost its name.
func (f *valueFiles) markDamaged(number uint64) (missing bool) {
	f.mu.Lock()
	if file := f.byNumber[number]; file != nil {
		file.damaged.Store(true)
	}
	f.mu.Unlock()
	return f.isMissing(number)
}

// isMissing looks in the log first, because files move only from there to data/values.
func (f *valueFiles) isMissing(number uint64) bool {
	_, err := f.fs.Stat(f.logPath(number))
	if errors.Is(err, iofs.ErrNotExist) {
		_, err = f.fs.Stat(f.path(number))
	}
	return errors.Is(err, iofs.ErrNotExist)
}

// restoreValues writes intact copies of values into a new file, and lets their records point there. It returns the first
// reason why a value stays damaged.
func (r *repairer) restoreValues(ctx context.Context, from repair.Source, values []pointerSwap) (failure error) {
	if len(values) == 0 {
		return nil
	}
	d := r.store
	if err := firstError(r.checkFreeSpace(), d.flushStaged(true)); err != nil {
		return err
	}
	w := d.collector.newRewriter(ctx)
	defer func() { failure = firstError(w.writer.seal(), failure) }()
	size := 0
	for _, s := range values {
		value, err := r.fetchIntactValue(ctx, from, &s)
		if err != nil || s.record == nil {
			d.damage.recordRepairAttempt(s.from, err)
			failure = firstError(failure, err)
			continue
		}
		if s.to, err = w.writer.add(value); err != nil {
			return err
		}
		w.swaps, size = append(w.swaps, s), size+len(value)
		if size < repairBatchBytes {
			continue
		}
		size = 0
		if err := firstError(r.commitValues(w), r.checkFreeSpace()); err != nil {
			return err
		}
	}
	return firstError(r.commitValues(w), failure)
}

// fetchIntactValue sets s.record and returns the value. If the key has another record by now, s.record stays nil.
func (r *repairer) fetchIntactValue(ctx context.Context, from repair.Source, s *pointerSwap) ([]byte, error) {
	d, id := r.store, partitionOf(s.dataKey)
	if generationIDOf(s.dataKey) < makeGenerationID(id, d.generation(id)) {
		return nil, nil
	}
	record, err := d.copyOfRecord(s.dataKey)
	if err != nil || record == nil {
		return nil, d.recordIfLocalDamage(err)
	}
	var v Value
	if at, err := decodeRecord(s.dataKey, record, &v); err != nil || at != s.from {
		return nil, err
	}
	s.record = record
	if value, err := d.valueFiles.appendValue(nil, s.from); err == nil {
		return value, nil // the file was deleted while it was open, or the error has passed
	}
	key := s.dataKey[dataKeyPrefixBytes:]
	value, err := from.Value(ctx, repair.Value{Partition: id, Key: key, Version: v.Version, Matches: func(value []byte) bool {
		return len(value) == int(s.from.length) && crc32.Checksum(value, castagnoli) == s.from.checksum
	}})
	if err != nil {
		return nil, fmt.Errorf("the value of key %q is damaged in %s: %w", key, d.valueFiles.currentPath(s.from.file), err)
	}
	d.damage.fetchedBytes.Add(uint64(len(value)))
	return value, nil
}

// copyOfRecord returns a record of Pebble; nil: there is none.
func (d *diskStore) copyOfRecord(key []byte) ([]byte, error) {
	record, closer, err := d.excisions.Get(d.db, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	record = cloneBytes(record)
	return record, diskio.WrapPebbleError(closer.Close())
}

// recordRepairAttempt records why a value was not repaired; nil: it needs no repair any more.
func (t *damageTracker) recordRepairAttempt(at valuePointer, failure error) {
	t.update(func() {
		if v := t.values[at]; v != nil && failure != nil {
			v.repairFailed, v.lost = true, errors.Is(failure, repair.ErrLost)
		} else {
			delete(t.values, at)
		}
	})
}

// commitValues makes the values in w readable and durable.
func (r *repairer) commitValues(w *valueRewriter) error {
	swaps := slices.Clone(w.swaps)
	if len(swaps) == 0 {
		return nil
	}
	if err := w.commit(); err != nil {
		return r.store.recordIfLocalDamage(err)
	}
	if err := r.store.flushMemtables(); err != nil {
		return err
	}
	r.store.damage.repairedCount.Add(uint64(len(swaps)))
	for _, s := range swaps {
		r.store.damage.recordRepairAttempt(s.from, nil)
	}
	r.store.collector.wake()
	return nil
}

// lostRecord returns a separated record whose value is in no file. The offset tells such pointers apart.
func lostRecord(key, record []byte, at valuePointer) []byte {
	at.file, at.offset, at.storedLength = lostFileNumber, crc32.Checksum(key, castagnoli), at.length
	return appendPointer(bytes.Clone(recordHeaderOf(record)), 0, key, at)
}
