package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// answerSweeper stores answers, and deletes those older than entry.AnswersKeptMillis. It reads without a lock, so no
// apply waits for the disk.
//
// A store does not know the cluster's time. For each partition, the sweeper takes the time of the last applied answer,
// and adds the time that has passed since. So the answers of a last burst go too.
type answerSweeper struct {
	disk   *disk
	worker              // due: answers have expired
	behind atomic.Int64 // see delay

	mu         sync.Mutex // held while answers are written or deleted; taken after applying
	partitions map[ring.PartitionID]*answerIndex
}

const (
	answersAtOnce = 256                    // of a partition in one step
	answersRest   = 100 * time.Millisecond // after a round that has left none, so that many answers share a step
	answersEvery  = time.Minute            // between rounds without applies
	answersUrgent = 2 * answersEvery       // the delay from which the sweeper does not pause
	noAnswer      = math.MaxUint64
)

// answerIndex is what the sweeper knows about the T records of a partition's generation.
type answerIndex struct {
	generation uint32
	floor      []byte // no record has a lower key, so a step skips the tombstones of earlier ones
	// At the moment at, the time was millis. If no answer was applied, millis is noAnswer, and all answers are older
	// than at.
	millis   uint64
	at       time.Time
	replaced map[string]uint64 // the times of the answers that were applied during a step; nil between steps
}

// answerTimeOf returns the time in the key of a T record.
func answerTimeOf(record []byte) uint64 { return binary.BigEndian.Uint64(record[dataKeyPrefixBytes:]) }

// expiredBelow returns the time below which answers have expired.
func (x *answerIndex) expiredBelow() uint64 {
	passed := uint64(time.Since(x.at).Truncate(answersEvery).Milliseconds())
	switch {
	case x.millis != noAnswer:
		return max(x.millis+passed, entry.AnswersKeptMillis) - entry.AnswersKeptMillis
	case passed > entry.AnswersKeptMillis:
		return noAnswer
	}
	return 0
}

// lower makes room below the floor for an answer of this time.
func (x *answerIndex) lower(millis uint64) {
	if millis <= answerTimeOf(x.floor) {
		x.floor = binary.BigEndian.AppendUint64(bytes.Clone(x.floor[:dataKeyPrefixBytes]), millis)
	}
}

// indexOf returns the state of a partition's current generation. mu must be held.
func (s *answerSweeper) indexOf(id ring.PartitionID) *answerIndex {
	x, generation := s.partitions[id], s.disk.generation(id)
	if x == nil || x.generation != generation {
		x = &answerIndex{generation: generation, millis: noAnswer, at: time.Now()}
		x.floor = appendAnswerTime(nil, id, generation, 0, nil)
		s.partitions[id] = x
	}
	return x
}

// store writes the answers of a batch to Pebble. applying must be held.
func (s *answerSweeper) store(batch []Applied) error {
	if !slices.ContainsFunc(batch, func(a Applied) bool { return a.Entry.Idempotency != nil }) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b, now := s.disk.db.NewBatch(), time.Now()
	var scratch []byte
	for _, a := range batch {
		if a.Entry.Idempotency == nil {
			continue
		}
		x := s.indexOf(a.Partition)
		x.millis, x.at = answeredAt(a.Entry, a.Millis), now
		x.lower(x.millis)
		if x.replaced != nil {
			x.replaced[string(a.Entry.Idempotency.Key)] = x.millis
		}
		if answerTimeOf(x.floor) < x.expiredBelow() {
			s.wake()
		}
		if err := addAnswer(b, a.Partition, x.generation, a.Entry, a.Millis, &scratch); err != nil {
			return firstError(diskio.DataError(err), b.Close())
		}
	}
	return s.disk.commitStaged(b)
}

func (s *answerSweeper) loop(ctx context.Context) error {
	for {
		if err := s.round(ctx); err != nil {
			return err
		}
		backoff.Pause(ctx, answersRest)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.due:
		case <-time.After(answersEvery):
		}
	}
}

// round deletes the expired answers. The partitions take turns.
func (s *answerSweeper) round(ctx context.Context) error {
	d := s.disk
	work := d.Pacer().Begin(pacer.Answers, func() pacer.Urgency { return pacer.UrgentIf(s.delay() > answersUrgent) })
	for more := true; more; {
		more = false
		var longest time.Duration
		for _, id := range d.partitionIDs() {
			left, delay, err := s.step(id)
			if err := firstError(d.unlessConfined(err), ctx.Err()); err != nil {
				return err
			}
			more, longest = more || left, max(longest, delay)
			work.Pause(ctx)
		}
		s.behind.Store(int64(longest))
	}
	return nil
}

// delay returns for how long the oldest answer had been expired that the last pass over the partitions has left.
func (s *answerSweeper) delay() time.Duration { return time.Duration(s.behind.Load()) }

// step deletes some expired answers of a partition. If it leaves some, delay is the time since the first one expired.
func (s *answerSweeper) step(id ring.PartitionID) (left bool, delay time.Duration, err error) {
	d := s.disk
	s.mu.Lock()
	x := s.indexOf(id)
	from, below := x.floor, x.expiredBelow()
	if answerTimeOf(from) >= below {
		s.mu.Unlock()
		return false, 0, nil
	}
	x.replaced = make(map[string]uint64)
	s.mu.Unlock()

	expired, next, err := s.find(from, below)
	if err != nil {
		expired, next = nil, from
	}
	if err := firstError(s.remove(x, expired, next), err); err != nil {
		return false, 0, fmt.Errorf("partition %d: %w", id, err)
	}
	if len(expired) > 0 {
		d.noteCleaned(id)
	}
	left = answerTimeOf(next) < below
	if left && below != noAnswer {
		delay = time.Duration(below-answerTimeOf(next)) * time.Millisecond
	}
	return left, delay, nil
}

// expiredAnswer is a T record. It is current unless a later request has replaced its answer.
type expiredAnswer struct {
	record  []byte
	current bool
}

func (e expiredAnswer) idempotencyKey() []byte { return e.record[dataKeyPrefixBytes+8:] }

// find returns some T records from a key on, with times below a limit. next is the floor of the others.
func (s *answerSweeper) find(from []byte, below uint64) (expired []expiredAnswer, next []byte, err error) {
	d, id := s.disk, partitionOf(from)
	next = appendAnswerTime(nil, id, generationOf(from), noAnswer, nil)
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: from, UpperBound: next})
	if err != nil {
		return nil, nil, diskio.DataError(err)
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		record := bytes.Clone(iter.Key())
		if len(expired) == answersAtOnce || answerTimeOf(record) >= below {
			next = record
			break
		}
		expired = append(expired, expiredAnswer{record: record})
	}
	if err := firstError(iter.Error(), iter.Close()); err != nil {
		return nil, nil, diskio.DataError(err)
	}
	return expired, next, d.reads.Each(len(expired), func(i int) error {
		a, ok, err := d.answer(id, expired[i].idempotencyKey())
		expired[i].current = ok && a.Millis == answerTimeOf(expired[i].record)
		return err
	})
}

// remove ends a step. It spares the answers that were applied during the step.
func (s *answerSweeper) remove(x *answerIndex, expired []expiredAnswer, floor []byte) error {
	d := s.disk
	d.applying.RLock() // keeps out the repair of a table
	defer d.applying.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	replaced := x.replaced
	x.floor, x.replaced = floor, nil
	for _, millis := range replaced {
		x.lower(millis)
	}
	if len(expired) == 0 {
		return nil
	}
	b := d.db.NewBatch()
	for _, e := range expired {
		var err error
		millis, isReplaced := replaced[string(e.idempotencyKey())]
		if e.current && !isReplaced {
			err = b.Delete(appendAnswerKey(nil, partitionOf(floor), x.generation, e.idempotencyKey()), nil)
		}
		if !isReplaced || millis != answerTimeOf(e.record) {
			err = firstError(err, b.Delete(e.record, nil))
		}
		if err != nil {
			return firstError(diskio.DataError(err), b.Close())
		}
	}
	return d.commitStaged(b)
}
