package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// The value of an M record, little endian: format byte; generation, 4 bytes; promised epoch, applied seq, trim seq,
// trim's epoch, highest hybrid time applied, 8 each; the promised epoch's configuration; CRC-32C of the key and
// everything before, 4. Format 1, which is read but not written, lacks the hybrid time.
//
// The value of the L record: format byte; number of the first segment, 8; number of a segment and an offset in it, 8
// each, up to which the log was synced; CRC-32C of the key and everything before, 4.
const (
	formatMeta            = 2
	metaHeaderBytes       = metaHeaderWithoutTime + 8
	formatMetaWithoutTime = 1
	metaHeaderWithoutTime = 1 + 4 + 4*8
	formatLogMeta         = 1
	logMetaBytes          = 1 + 3*8 + crcBytes
)

func appendMetaKey(dst []byte, p ring.PartitionID) []byte {
	return binary.BigEndian.AppendUint32(append(dst, keySpaceMeta), uint32(p))
}

func appendMeta(dst, key []byte, p *partition) []byte {
	start := len(dst)
	le := binary.LittleEndian
	dst = append(dst, formatMeta)
	dst = le.AppendUint32(dst, p.generation)
	dst = le.AppendUint64(dst, uint64(p.promisedEpoch))
	dst = le.AppendUint64(dst, p.appliedSeq)
	dst = le.AppendUint64(dst, p.log.trimSeq)
	dst = le.AppendUint64(dst, uint64(p.log.trimEpoch))
	dst = le.AppendUint64(dst, p.hybridTime)
	dst = append(dst, p.configuration...)
	return le.AppendUint32(dst, valueChecksum(key, dst[start:]))
}

func decodeMeta(key, b []byte) (ring.PartitionID, *partition, error) {
	header := metaHeaderBytes
	if len(b) > 0 && b[0] == formatMetaWithoutTime {
		header = metaHeaderWithoutTime
	}
	if len(key) != 5 || len(b) < header+crcBytes || (b[0] != formatMeta && b[0] != formatMetaWithoutTime) {
		return 0, nil, fmt.Errorf("%w: record %x of a partition is malformed; %s", ErrCorrupt, key, diskio.CorruptionAdvice)
	}
	le := binary.LittleEndian
	body := b[:len(b)-crcBytes]
	id := ring.PartitionID(binary.BigEndian.Uint32(key[1:]))
	if valueChecksum(key, body) != le.Uint32(b[len(body):]) || id >= ring.MaxPartitions {
		return 0, nil, fmt.Errorf("%w: record %x of a partition fails its checksum; %s", ErrCorrupt, key, diskio.CorruptionAdvice)
	}
	p := newPartition()
	p.generation = le.Uint32(b[1:])
	p.promisedEpoch = ring.Epoch(le.Uint64(b[5:]))
	p.appliedSeq = le.Uint64(b[13:])
	p.log.reset(le.Uint64(b[21:]), ring.Epoch(le.Uint64(b[29:])))
	if b[0] == formatMeta {
		p.hybridTime = le.Uint64(b[37:])
	}
	if rest := body[header:]; len(rest) > 0 {
		p.configuration = append([]byte(nil), rest...)
	}
	return id, p, nil
}

var logMetaKey = []byte{keySpaceLog}

// logMeta is the content of the L record.
type logMeta struct {
	firstSegment uint64 // number of the first segment that is needed
	synced       wal.SyncPoint
}

func (m logMeta) encode() []byte {
	le := binary.LittleEndian
	b := append(make([]byte, 0, logMetaBytes), formatLogMeta)
	b = le.AppendUint64(b, m.firstSegment)
	b = le.AppendUint64(b, m.synced.Segment)
	b = le.AppendUint64(b, uint64(m.synced.Offset))
	return le.AppendUint32(b, valueChecksum(logMetaKey, b))
}

// readLogMeta reads the L record. It is written when a directory is created, so if it is missing, the data is damaged.
func readLogMeta(db *pebble.DB) (logMeta, error) {
	b, closer, err := db.Get(logMetaKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return logMeta{}, fmt.Errorf("%w: the record of the log is missing from the data; %s", ErrCorrupt, diskio.CorruptionAdvice)
	}
	if err != nil {
		return logMeta{}, diskio.WrapPebbleError(err)
	}
	le := binary.LittleEndian
	var m logMeta
	ok := len(b) == logMetaBytes && b[0] == formatLogMeta &&
		valueChecksum(logMetaKey, b[:len(b)-crcBytes]) == le.Uint32(b[len(b)-crcBytes:])
	if ok {
		m.firstSegment = le.Uint64(b[1:])
		m.synced = wal.SyncPoint{Segment: le.Uint64(b[9:]), Offset: int64(le.Uint64(b[17:]))}
	}
	if err := closer.Close(); err != nil {
		return logMeta{}, diskio.WrapPebbleError(err)
	}
	if !ok {
		return logMeta{}, fmt.Errorf("%w: the record of the log in the data fails its checksum; %s", ErrCorrupt, diskio.CorruptionAdvice)
	}
	return m, nil
}

// readMeta reads all M records.
func readMeta(db *pebble.DB) (ps partitions, err error) {
	iter, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{keySpaceMeta}, UpperBound: []byte{keySpaceMeta + 1}})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		value, err := iter.ValueAndErr()
		if err == nil {
			var id ring.PartitionID
			var p *partition
			if id, p, err = decodeMeta(iter.Key(), value); err == nil {
				ps.getOrCreate(id)
				ps[id] = p
				continue
			}
		}
		return nil, firstError(diskio.WrapPebbleError(err), iter.Close())
	}
	return ps, firstError(diskio.WrapPebbleError(iter.Error()), diskio.WrapPebbleError(iter.Close()))
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
