package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// valueSizes estimates the bytes of separated values in each generation of each partition (makeGenerationID). A write
// does not look for the value that it replaces. So the estimate is too high until the collector's next recount.
//
// The S record keeps the estimates over a restart. Its value, little endian: generation ID and bytes, 8 bytes each,
// for every generation; CRC-32C of the key and everything before, 4.
type valueSizes struct {
	mu                sync.Mutex // no other lock is taken while it is held
	bytes             map[uint64]int64
	addedSinceRecount map[uint64]int64
}

var sizesKey = []byte{keySpaceSizes}

const sizeEntryBytes = 16

func (s *valueSizes) init() {
	s.bytes, s.addedSinceRecount = make(map[uint64]int64), make(map[uint64]int64)
}

func (s *valueSizes) add(generationID uint64, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes[generationID] += bytes
	s.addedSinceRecount[generationID] += bytes
}

// adjust changes an estimate after a value was compressed.
func (s *valueSizes) adjust(generationID uint64, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes[generationID] = max(s.bytes[generationID]+bytes, 0)
}

func generationIDOf(dataKey []byte) uint64 { return binary.BigEndian.Uint64(dataKey[1:]) }

func (s *valueSizes) get(generationID uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return uint64(s.bytes[generationID])
}

// growth returns the bytes that were added since the last recount began.
func (s *valueSizes) growth() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, added := range s.addedSinceRecount {
		bytes += added
	}
	return bytes
}

func (s *valueSizes) beginRecount() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.addedSinceRecount)
}

// endRecount replaces the estimates by the counted bytes and those that were added meanwhile.
func (s *valueSizes) endRecount(counted map[uint64]int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes = maps.Clone(counted)
	for generationID, added := range s.addedSinceRecount {
		s.bytes[generationID] += added
	}
}

// save adds the S record to b.
func (s *valueSizes) save(b *pebble.Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	le := binary.LittleEndian
	record := make([]byte, 0, len(s.bytes)*sizeEntryBytes+crcBytes)
	for generationID, bytes := range s.bytes {
		record = le.AppendUint64(le.AppendUint64(record, generationID), uint64(bytes))
	}
	return diskio.WrapPebbleError(b.Set(sizesKey, le.AppendUint32(record, valueChecksum(sizesKey, record)), nil))
}

func (s *valueSizes) load(db *pebble.DB) error {
	record, closer, err := db.Get(sizesKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	return firstError(s.decode(record), diskio.WrapPebbleError(closer.Close()))
}

func (s *valueSizes) decode(record []byte) error {
	if checkRecord(sizesKey, record) != nil || len(record)%sizeEntryBytes != crcBytes {
		return fmt.Errorf("%w: the record of the partitions' sizes is malformed; %s", ErrCorrupt, diskio.CorruptionAdvice)
	}
	for le := binary.LittleEndian; len(record) > crcBytes; record = record[sizeEntryBytes:] {
		s.bytes[le.Uint64(record)] = int64(le.Uint64(record[8:]))
	}
	return nil
}
