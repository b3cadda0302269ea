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
	"github.com/kringdb/kring/node/internal/entry"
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
	disk     *diskStore
	worker                // woken when answers have expired
	lagNanos atomic.Int64 // see lag

	mu         sync.Mutex // held while answers are written or deleted; taken after applyMu
	partitions map[ring.PartitionID]*answerIndex
}

const (
	answerSweepBatchSize = 256 // answers of a partition in one step
	// answerSweepPause follows a round that has left none, so that many answers share a step.
	answerSweepPause     = 100 * time.Millisecond
	answerSweepInterval  = time.Minute             // time between rounds without applies
	urgentAnswerSweepLag = 2 * answerSweepInterval // the lag from which the sweeper does not pause
	noAnswerMillis       = math.MaxUint64
)

// answerIndex is what the sweeper knows about the T records of a partition's generation.
type answerIndex struct {
	generation uint32
	lowerBound []byte // no record has a lower key, so a step skips the tombstones of earlier ones
	// At lastAnswerAt, the cluster's time was lastAnswerMillis. If no answer was applied, that is noAnswerMillis,
	// and all answers are older than lastAnswerAt.
	lastAnswerMillis    uint64
	lastAnswerAt        time.Time
	replacedDuringSweep map[string]uint64 // the times of the answers that were applied during a step; nil between steps
}

// answerTimeOf returns the time in the key of a T record.
func answerTimeOf(record []byte) uint64 { return binary.BigEndian.Uint64(record[dataKeyPrefixBytes:]) }

// expiryCutoff returns the time below which answers have expired.
func (i *answerIndex) expiryCutoff() uint64 {
	passed := uint64(time.Since(i.lastAnswerAt).Truncate(answerSweepInterval).Milliseconds())
	switch {
	case i.lastAnswerMillis != noAnswerMillis:
		return max(i.lastAnswerMillis+passed, entry.AnswersKeptMillis) - entry.AnswersKeptMillis
	case passed > entry.AnswersKeptMillis:
		return noAnswerMillis
	}
	return 0
}

// extendLowerBound lowers lowerBound to include an answer of this time.
func (i *answerIndex) extendLowerBound(millis uint64) {
	if millis <= answerTimeOf(i.lowerBound) {
		i.lowerBound = binary.BigEndian.AppendUint64(bytes.Clone(i.lowerBound[:dataKeyPrefixBytes]), millis)
	}
}

// indexOf returns the state of a partition's current generation. mu must be held.
func (s *answerSweeper) indexOf(id ring.PartitionID) *answerIndex {
	x, generation := s.partitions[id], s.disk.generation(id)
	if x == nil || x.generation != generation {
		x = &answerIndex{generation: generation, lastAnswerMillis: noAnswerMillis, lastAnswerAt: time.Now()}
		x.lowerBound = appendAnswerTimeKey(nil, id, generation, 0, nil)
		s.partitions[id] = x
	}
	return x
}

// writeAnswers writes the answers of a batch to Pebble. applyMu must be held.
func (s *answerSweeper) writeAnswers(batch []Applied) error {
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
		x.lastAnswerMillis, x.lastAnswerAt = answerMillis(a.Entry, a.Millis), now
		x.extendLowerBound(x.lastAnswerMillis)
		if x.replacedDuringSweep != nil {
			x.replacedDuringSweep[string(a.Entry.Idempotency.Key)] = x.lastAnswerMillis
		}
		if answerTimeOf(x.lowerBound) < x.expiryCutoff() {
			s.wake()
		}
		if err := addAnswer(b, a.Partition, x.generation, a.Entry, a.Millis, &scratch); err != nil {
			return firstError(diskio.WrapPebbleError(err), b.Close())
		}
	}
	return s.disk.commitBatch(b)
}

func (s *answerSweeper) loop(ctx context.Context) error {
	for {
		if err := s.sweepAll(ctx); err != nil {
			return err
		}
		backoff.Sleep(ctx, answerSweepPause)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.wakeCh:
		case <-time.After(answerSweepInterval):
		}
	}
}

// sweepAll deletes the expired answers. The partitions take turns.
func (s *answerSweeper) sweepAll(ctx context.Context) error {
	d := s.disk
	work := d.Pacer().NewWorker(pacer.AnswerGC, func() pacer.Urgency { return pacer.UrgentIf(s.lag() > urgentAnswerSweepLag) })
	for more := true; more; {
		more = false
		var longest time.Duration
		for _, id := range d.partitionIDs() {
			left, delay, err := s.sweepPartition(id)
			if err := firstError(d.tolerateLocalDamage(err), ctx.Err()); err != nil {
				return err
			}
			more, longest = more || left, max(longest, delay)
			work.Pause(ctx)
		}
		s.lagNanos.Store(int64(longest))
	}
	return nil
}

// lag returns for how long the oldest answer had been expired that the last pass over the partitions has left.
func (s *answerSweeper) lag() time.Duration { return time.Duration(s.lagNanos.Load()) }

// sweepPartition deletes some expired answers of a partition. If it leaves some, delay is the time since the first one expired.
func (s *answerSweeper) sweepPartition(id ring.PartitionID) (left bool, delay time.Duration, err error) {
	d := s.disk
	s.mu.Lock()
	x := s.indexOf(id)
	from, below := x.lowerBound, x.expiryCutoff()
	if answerTimeOf(from) >= below {
		s.mu.Unlock()
		return false, 0, nil
	}
	x.replacedDuringSweep = make(map[string]uint64)
	s.mu.Unlock()

	expired, next, err := s.findExpired(from, below)
	if err != nil {
		expired, next = nil, from
	}
	if err := firstError(s.deleteExpired(x, expired, next), err); err != nil {
		return false, 0, fmt.Errorf("partition %d: %w", id, err)
	}
	if len(expired) > 0 {
		d.markDirtyAfterGC(id)
	}
	left = answerTimeOf(next) < below
	if left && below != noAnswerMillis {
		delay = time.Duration(below-answerTimeOf(next)) * time.Millisecond
	}
	return left, delay, nil
}

// expiredAnswer is a T record. It is current unless a later request has replaced its answer.
type expiredAnswer struct {
	indexKey []byte
	current  bool
}

func (e expiredAnswer) idempotencyKey() []byte { return e.indexKey[dataKeyPrefixBytes+8:] }

// findExpired returns some T records from a key on, with times below a limit. next is the lower bound of the others.
func (s *answerSweeper) findExpired(from []byte, below uint64) (expired []expiredAnswer, next []byte, err error) {
	d, id := s.disk, partitionOf(from)
	next = appendAnswerTimeKey(nil, id, generationOf(from), noAnswerMillis, nil)
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: from, UpperBound: next})
	if err != nil {
		return nil, nil, diskio.WrapPebbleError(err)
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		record := bytes.Clone(iter.Key())
		if len(expired) == answerSweepBatchSize || answerTimeOf(record) >= below {
			next = record
			break
		}
		expired = append(expired, expiredAnswer{indexKey: record})
	}
	if err := firstError(iter.Error(), iter.Close()); err != nil {
		return nil, nil, diskio.WrapPebbleError(err)
	}
	return expired, next, d.device.Each(len(expired), func(i int) error {
		a, ok, err := d.readAnswer(id, expired[i].idempotencyKey())
		expired[i].current = ok && a.Millis == answerTimeOf(expired[i].indexKey)
		return err
	})
}

// deleteExpired ends a step. It spares the answers that were applied during the step.
func (s *answerSweeper) deleteExpired(x *answerIndex, expired []expiredAnswer, floor []byte) error {
	d := s.disk
	d.applyMu.RLock() // keeps out the repair of a table
	defer d.applyMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	replaced := x.replacedDuringSweep
	x.lowerBound, x.replacedDuringSweep = floor, nil
	for _, millis := range replaced {
		x.extendLowerBound(millis)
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
		if !isReplaced || millis != answerTimeOf(e.indexKey) {
			err = firstError(err, b.Delete(e.indexKey, nil))
		}
		if err != nil {
			return firstError(diskio.WrapPebbleError(err), b.Close())
		}
	}
	return d.commitBatch(b)
}
