package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// SumRange says which keys Checker.Sums reads.
type SumRange struct {
	From, To []byte // the first key, and the end, which is not included; an empty To: no end
	// Keys and Bytes end the range early, after so many keys, or bytes that were read. At least one key is read.
	Keys, Bytes int
	// Values has separated values read and verified. The digest is the same without: it uses their checksums.
	Values bool
}

// Sums has a hash for each key of a range. Two copies are rarely at the same position while clients write. So one of
// them advances its Sums through its log to the position of the other, and then the digests must be equal.
type Sums struct {
	From, To []byte // the range that was read; an empty To: up to the partition's end
	Applied  uint64 // the hashes include every entry up to this one and none after it
	Bytes    int    // bytes that were read
	// Unsettled means that Applied is not exact. After a crash, the data may have entries that are yet to be applied again.
	Unsettled bool

	hashes map[string]uint64
}

// Digest returns a checksum of all keys, versions, attributes and values.
func (s *Sums) Digest() (digest uint64) {
	for _, hash := range s.hashes {
		digest += hash
	}
	return digest
}

// Advance applies the entry after Applied.
func (s *Sums) Advance(e *entry.Entry) {
	s.Applied = e.Seq
	s.applyChange(e)
	for i := range e.Parts {
		s.applyChange(&e.Parts[i])
	}
}

func (s *Sums) applyChange(e *entry.Entry) {
	switch {
	case len(e.Key) == 0, bytes.Compare(e.Key, s.From) < 0, len(s.To) > 0 && bytes.Compare(e.Key, s.To) >= 0:
	case e.Op == entry.OpPut:
		s.hashes[string(e.Key)] = hashRecord(e.Key, appendRecordHeader(nil, e), len(e.Value), crc32.Checksum(e.Value, castagnoli))
	default:
		delete(s.hashes, string(e.Key))
	}
}

// hashRecord returns the same hash whether the value is separated or not. head is what appendRecordHeader encodes.
func hashRecord(key, head []byte, length int, checksum uint32) uint64 {
	var fixed [12]byte
	le := binary.LittleEndian
	le.PutUint32(fixed[:], uint32(len(key)))
	le.PutUint32(fixed[4:], uint32(length))
	le.PutUint32(fixed[8:], checksum)
	var d xxhash.Digest
	d.Reset()
	for _, b := range [...][]byte{fixed[:], key, head[1:]} {
		_, _ = d.Write(b) // it cannot fail
	}
	return d.Sum64()
}

func (d *diskStore) Sums(id ring.PartitionID, r SumRange) (*Sums, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	s := &Sums{From: r.From, To: r.To, hashes: make(map[string]uint64)}
	view, prefix, err := d.openSumsView(id, s)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(view.checkNotExcised(s.read(view, prefix, r, d.tolerateLocalDamage)), diskio.WrapPebbleError(view.Close())); err != nil {
		return nil, Confirm(d.options.FS, d.recordIfLocalDamage(fmt.Errorf("partition %d: %w", id, err)))
	}
	return s, nil
}

// openSumsView returns a view of a partition and the prefix of its keys, and sets the position in s.
func (d *diskStore) openSumsView(id ring.PartitionID, s *Sums) (*view, []byte, error) {
	defer d.resumeApplies()
	if err := d.pauseAppliesAndFlush(id); err != nil {
		return nil, nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.partitions.get(id); p != nil {
		s.Applied = p.appliedSeq
		i, ok := slices.BinarySearchFunc(d.recovered, id, func(r entry.Recovered, id ring.PartitionID) int { return cmp.Compare(r.Partition, id) })
		s.Unsettled = ok && p.appliedSeq < min(d.recovered[i].Last, p.log.lastSeq())
	}
	return d.newView(), appendPrefix(nil, keySpaceData, id, d.generation(id)), nil
}

// read passes the error of each separated value to tolerate, and ends if that returns one.
func (s *Sums) read(view *view, prefix []byte, r SumRange, tolerate func(error) error) (err error) {
	bounds := &pebble.IterOptions{LowerBound: slices.Concat(prefix, r.From), UpperBound: prefixEnd(prefix)}
	if len(r.To) > 0 {
		bounds.UpperBound = slices.Concat(prefix, r.To)
	}
	iter, err := view.NewIter(bounds)
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	var value []byte
	var ahead valuePrefetcher
	for valid := iter.First(); valid; valid = iter.Next() {
		key := iter.Key()[len(prefix):]
		if len(s.hashes) > 0 && (len(s.hashes) >= r.Keys || s.Bytes >= r.Bytes) {
			s.To = bytes.Clone(key)
			break
		}
		record, err := iter.ValueAndErr()
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		var f decodedRecord
		if err := f.decode(iter.Key(), record); err != nil {
			return err
		}
		s.hashes[string(key)] = f.hash(key, record)
		s.Bytes += len(key) + len(record)
		if r.Values && f.ptr.separated() {
			if err := ahead.prefetch(view.files, iter); err != nil {
				return err
			}
			value, err = ahead.appendValue(value[:0], f.ptr)
			if err := tolerate(err); err != nil {
				return err
			}
			s.Bytes += len(value)
		}
	}
	return diskio.WrapPebbleError(iter.Error())
}

// hash returns the hash of the record that r has decoded.
func (r *decodedRecord) hash(key, record []byte) uint64 {
	if r.ptr.separated() {
		return hashRecord(key, recordHeaderOf(record), r.valueLen, r.ptr.checksum)
	}
	return hashRecord(key, record[:len(record)-r.valueLen-crcBytes], r.valueLen, crc32.Checksum(r.Value.Value, castagnoli))
}
