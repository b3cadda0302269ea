package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// The value of an answer, little endian: format byte; version, time in Unix milliseconds and number, 8 bytes each;
// flags, 1; only if its flag is set, the length of Answer.Value in 4 bytes, and that value; hash; CRC-32C of the whole
// key in Pebble and everything before, 4.
//
// An answer older than entry.AnswersKeptMillis no longer counts. The store deletes those in the background
// (gc_answers.go). The time of an answer comes from answerMillis, because the hybrid time of an entry
// may be hours ahead. With the hybrid time alone, answers could expire too early or stay for hours.
const (
	formatAnswer      = 1
	answerHeaderBytes = 1 + 3*8 + 1

	flagAnswerExisted  = 1
	flagAnswerIsNumber = 2
	flagAnswerHasValue = 4
)

func appendAnswerKey(dst []byte, p ring.PartitionID, generation uint32, idempotencyKey []byte) []byte {
	return append(appendPrefix(dst, keySpaceAnswer, p, generation), idempotencyKey...)
}

func appendAnswerTimeKey(dst []byte, p ring.PartitionID, generation uint32, millis uint64, idempotencyKey []byte) []byte {
	dst = binary.BigEndian.AppendUint64(appendPrefix(dst, keySpaceAnswerTime, p, generation), millis)
	return append(dst, idempotencyKey...)
}

// answerMillis returns the time of an entry's answer in Unix milliseconds. now is Applied.Millis. An entry may be applied
// long after it was logged, so its hybrid time counts unless that is ahead of now.
func answerMillis(e *entry.Entry, now uint64) uint64 {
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
	if value := e.Idempotency.Answer; len(value) > 0 {
		dst = append(le.AppendUint32(append(dst, flags|flagAnswerHasValue), uint32(len(value))), value...)
	} else {
		dst = append(dst, flags)
	}
	dst = append(dst, e.Idempotency.Hash...)
	return le.AppendUint32(dst, valueChecksum(key, dst[start:]))
}

// decodeAnswer decodes b, which was found under key. Its slices alias b. The error wraps ErrCorrupt.
func decodeAnswer(key, b []byte, a *Answer) error {
	if len(b) < answerHeaderBytes+entry.MinIdempotencyHashBytes+crcBytes {
		return fmt.Errorf("%w: answer %x has %d bytes", ErrCorrupt, key, len(b))
	}
	if err := checkRecord(key, b); err != nil {
		return err
	}
	if b[0] != formatAnswer || b[25]&^(flagAnswerExisted|flagAnswerIsNumber|flagAnswerHasValue) != 0 {
		return fmt.Errorf("%w: answer %x has format %d and flags %#x", ErrCorrupt, key, b[0], b[25])
	}
	le := binary.LittleEndian
	var value []byte
	hash := b[answerHeaderBytes : len(b)-crcBytes]
	if b[25]&flagAnswerHasValue != 0 {
		end := min(4+uint64(le.Uint32(hash)), uint64(len(hash)))
		value, hash = hash[4:end], hash[end:]
	}
	if len(hash) < entry.MinIdempotencyHashBytes || len(hash) > entry.MaxIdempotencyHashBytes {
		return fmt.Errorf("%w: answer %x has a hash of %d bytes", ErrCorrupt, key, len(hash))
	}
	*a = Answer{
		Version:  le.Uint64(b[1:]),
		Millis:   le.Uint64(b[9:]),
		Number:   int64(le.Uint64(b[17:])),
		Existed:  b[25]&flagAnswerExisted != 0,
		IsNumber: b[25]&flagAnswerIsNumber != 0,
		Hash:     hash,
		Value:    value,
	}
	return nil
}

// addAnswer adds the answer to e, an idempotent request, and its index record. now is Applied.Millis.
func addAnswer(b *pebble.Batch, p ring.PartitionID, generation uint32, e *entry.Entry, now uint64, scratch *[]byte) error {
	millis := answerMillis(e, now)
	size := answerHeaderBytes + 4 + len(e.Idempotency.Answer) + len(e.Idempotency.Hash) + crcBytes
	*scratch = appendAnswerKey((*scratch)[:0], p, generation, e.Idempotency.Key)
	if err := b.Set(*scratch, appendAnswer(make([]byte, 0, size), *scratch, e, millis), nil); err != nil {
		return err
	}
	*scratch = appendAnswerTimeKey((*scratch)[:0], p, generation, millis, e.Idempotency.Key)
	return b.Set(*scratch, nil, nil)
}

func (d *diskStore) Answer(p ring.PartitionID, idempotencyKey []byte) (Answer, bool, error) {
	if err := d.rlockIfOpen(); err != nil {
		return Answer{}, false, err
	}
	defer d.closeMu.RUnlock()
	return d.readAnswer(p, idempotencyKey)
}

// readAnswer is Answer for callers that have called rlockIfOpen.
func (d *diskStore) readAnswer(p ring.PartitionID, idempotencyKey []byte) (a Answer, ok bool, err error) {
	key := appendAnswerKey(nil, p, d.generation(p), idempotencyKey)
	b, closer, err := d.excisions.Get(d.db, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return Answer{}, false, nil
	}
	if err != nil {
		return Answer{}, false, d.handleReadError(diskio.WrapPebbleError(err))
	}
	if err = decodeAnswer(key, b, &a); err == nil {
		a.Hash, a.Value = cloneBytes(a.Hash), bytes.Clone(a.Value)
	}
	if err = firstError(err, diskio.WrapPebbleError(closer.Close())); err != nil {
		return Answer{}, false, d.handleReadError(fmt.Errorf("partition %d: %w; %s", p, err, diskio.CorruptionAdvice))
	}
	return a, true, nil
}
