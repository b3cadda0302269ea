package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// The value of an answer, little endian: format byte; version, time in Unix milliseconds and number, 8 bytes each;
// flags, 1; hash; CRC-32C of the whole key in Pebble and everything before, 4.
//
// An answer older than entry.AnswersKeptMillis no longer counts. Each applied idempotent request deletes a few of
// those, so not many of them exist. The time of an answer comes from answeredAt, because the hybrid time of an entry
// may be hours ahead. With the hybrid time alone, answers could expire too early or stay for hours.
const (
	formatAnswer      = 1
	answerHeaderBytes = 1 + 3*8 + 1

	flagAnswerExisted  = 1
	flagAnswerIsNumber = 2

	answersSwept = 4 // most old answers that each new one deletes
)

func appendAnswerKey(dst []byte, p ring.PartitionID, generation uint32, idempotencyKey []byte) []byte {
	return append(appendPrefix(dst, spaceAnswer, p, generation), idempotencyKey...)
}

func appendAnswerTime(dst []byte, p ring.PartitionID, generation uint32, millis uint64, idempotencyKey []byte) []byte {
	dst = binary.BigEndian.AppendUint64(appendPrefix(dst, spaceAnswerTime, p, generation), millis)
	return append(dst, idempotencyKey...)
}

// answeredAt returns the time of an entry's answer in Unix milliseconds. now is Applied.Millis. An entry may be applied
// long after it was logged, so its hybrid time counts unless that is ahead of now.
func answeredAt(e *entry.Entry, now uint64) uint64 {
	if now == 0 {
		return e.Millis()
	}
	return min(e.Millis(), now)
}

// appendAnswer appends the value that stores e's answer under key. millis is the time of the answer.
func appendAnswer(dst, key []byte, e *entry.Entry, millis uint64) []byte {
	start := len(dst)
	le := binary.LittleEndian
	dst = append(dst, formatAnswer)
	dst = le.AppendUint64(dst, e.Seq)
	dst = le.AppendUint64(dst, millis)
	dst = le.AppendUint64(dst, uint64(e.Number()))
	flags := byte(0)
	if e.Existed {
		flags |= flagAnswerExisted
	}
	if e.IsNumber {
		flags |= flagAnswerIsNumber
	}
	dst = append(append(dst, flags), e.Idempotency.Hash...)
	return le.AppendUint32(dst, valueChecksum(key, dst[start:]))
}

// decodeAnswer decodes b, which was found under key. a.Hash aliases b. The error wraps ErrCorrupt.
func decodeAnswer(key, b []byte, a *Answer) error {
	if len(b) < answerHeaderBytes+entry.MinIdempotencyHashBytes+crcBytes ||
		len(b) > answerHeaderBytes+entry.MaxIdempotencyHashBytes+crcBytes {
		return fmt.Errorf("%w: answer %x has %d bytes", ErrCorrupt, key, len(b))
	}
	if err := checkRecord(key, b); err != nil {
		return err
	}
	if b[0] != formatAnswer || b[25]&^(flagAnswerExisted|flagAnswerIsNumber) != 0 {
		return fmt.Errorf("%w: answer %x has format %d and flags %#x", ErrCorrupt, key, b[0], b[25])
	}
	le := binary.LittleEndian
	body := b[:len(b)-crcBytes]
	*a = Answer{
		Version:  le.Uint64(b[1:]),
		Millis:   le.Uint64(b[9:]),
		Number:   int64(le.Uint64(b[17:])),
		Existed:  b[25]&flagAnswerExisted != 0,
		IsNumber: b[25]&flagAnswerIsNumber != 0,
		Hash:     body[answerHeaderBytes:],
	}
	return nil
}

// addAnswer adds the answer to e, an idempotent request, and its index record. now is Applied.Millis.
func addAnswer(b *pebble.Batch, p ring.PartitionID, generation uint32, e *entry.Entry, now uint64, scratch *[]byte) error {
	millis := answeredAt(e, now)
	*scratch = appendAnswerKey((*scratch)[:0], p, generation, e.Idempotency.Key)
	if err := b.Set(*scratch, appendAnswer(nil, *scratch, e, millis), nil); err != nil {
		return err
	}
	*scratch = appendAnswerTime((*scratch)[:0], p, generation, millis, e.Idempotency.Key)
	return b.Set(*scratch, nil, nil)
}

// sweepAnswers adds to b the deletion of a few answers that are too old by the time of batch. It sees only answers that
// are in Pebble already. So b must be empty: new answers to the same requests must come after the deletions.
func (d *disk) sweepAnswers(b *pebble.Batch, batch []Applied) error {
	var newest map[ring.PartitionID]Applied
	var counts map[ring.PartitionID]int
	for _, a := range batch {
		if a.Entry.Idempotency == nil || answeredAt(a.Entry, a.Millis) < entry.AnswersKeptMillis {
			continue
		}
		if newest == nil {
			newest, counts = make(map[ring.PartitionID]Applied), make(map[ring.PartitionID]int)
		}
		newest[a.Partition] = a
		counts[a.Partition]++
	}
	for id, a := range newest {
		if err := d.sweepPartition(b, id, answeredAt(a.Entry, a.Millis)-entry.AnswersKeptMillis, answersSwept*counts[id]); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) sweepPartition(b *pebble.Batch, id ring.PartitionID, before uint64, limit int) error {
	generation := d.generation(id)
	from, floor := d.answerFloors.of(id, generation), appendAnswerTime(nil, id, generation, before, nil)
	if bytes.Compare(from, floor) >= 0 {
		return nil
	}
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: from, UpperBound: floor})
	if err != nil {
		return diskio.DataError(err)
	}
	for valid := iter.First(); valid && err == nil; valid = iter.Next() {
		if limit == 0 {
			floor = bytes.Clone(iter.Key())
			break
		}
		limit--
		err = d.sweepAnswer(b, id, generation, iter.Key())
	}
	if err := firstError(err, diskio.DataError(iter.Error()), diskio.DataError(iter.Close())); err != nil {
		return err
	}
	d.answerFloors.set(id, floor)
	return nil
}

// answerFloors has, for each partition, a key below which no T record exists. A sweep begins there, and so does not step over
// the tombstones of all earlier sweeps. Only the applies of a partition use its floor, and the caller orders those.
type answerFloors struct {
	mu   sync.Mutex
	keys map[ring.PartitionID][]byte
}

func (f *answerFloors) of(id ring.PartitionID, generation uint32) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	prefix := appendPrefix(nil, spaceAnswerTime, id, generation)
	if key := f.keys[id]; bytes.HasPrefix(key, prefix) {
		return key
	}
	return prefix
}

func (f *answerFloors) set(id ring.PartitionID, key []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.keys == nil {
		f.keys = make(map[ring.PartitionID][]byte)
	}
	f.keys[id] = key
}

// lower makes room for a new answer of this time. That changes a floor only after a clock has gone back.
func (f *answerFloors) lower(id ring.PartitionID, millis uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if key := f.keys[id]; key != nil && millis <= binary.BigEndian.Uint64(key[dataKeyPrefixBytes:]) {
		f.keys[id] = binary.BigEndian.AppendUint64(bytes.Clone(key[:dataKeyPrefixBytes]), millis)
	}
}

// sweepAnswer deletes an index record, and also its answer unless a later request has replaced that.
func (d *disk) sweepAnswer(b *pebble.Batch, id ring.PartitionID, generation uint32, index []byte) error {
	millis, key := binary.BigEndian.Uint64(index[dataKeyPrefixBytes:]), index[dataKeyPrefixBytes+8:]
	a, ok, err := d.answer(id, key)
	if err == nil && ok && a.Millis == millis {
		err = diskio.DataError(b.Delete(appendAnswerKey(nil, id, generation, key), nil))
	}
	return firstError(err, diskio.DataError(b.Delete(index, nil)))
}

func (d *disk) Answer(p ring.PartitionID, idempotencyKey []byte) (Answer, bool, error) {
	if err := d.enter(); err != nil {
		return Answer{}, false, err
	}
	defer d.open.RUnlock()
	return d.answer(p, idempotencyKey)
}

// answer is Answer for callers that have called enter.
func (d *disk) answer(p ring.PartitionID, idempotencyKey []byte) (a Answer, ok bool, err error) {
	key := appendAnswerKey(nil, p, d.generation(p), idempotencyKey)
	b, closer, err := d.excisions.Get(d.db, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return Answer{}, false, nil
	}
	if err != nil {
		return Answer{}, false, d.distrust(diskio.DataError(err))
	}
	if err = decodeAnswer(key, b, &a); err == nil {
		a.Hash = cloneBytes(a.Hash)
	}
	if err = firstError(err, diskio.DataError(closer.Close())); err != nil {
		return Answer{}, false, d.distrust(fmt.Errorf("partition %d: %w; %s", p, err, diskio.Advice))
	}
	return a, true, nil
}
