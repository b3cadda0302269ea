package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// maxSurveyValueBytes limits the values that a survey reads for a workload that writes nothing. Of later keys it lists
// only names and sizes, so that a large data set is not read before each such run.
const maxSurveyValueBytes = 256 << 20

// Survey is the state of a workload's keys before a run.
type Survey struct {
	// Missing counts the keys that the workload needs and that Load must write first. They are absent, or an earlier
	// run left a value that is too short for a checksum.
	Missing uint64
	ForeignKeys
	// OtherSize counts the keys that the workload reads and whose value has another size than the workload writes.
	OtherSize uint64
	// End is the number after the last key of the harness. Earlier inserts can put it above the workload's keys.
	End uint64

	mix            *Mix
	missingRanges  []missingKeyRange // sorted by key
	nextKeyNumber  uint64            // number after the last visited key
	valueBytesRead uint64
}

// missingKeyRange is a run of keys to write, each only if it has this version.
type missingKeyRange struct{ first, count, version uint64 }

// TakeSurvey looks at the keys of m in the target, and changes none. onSecond, if not nil, is called once a second with
// the number of keys found.
func TakeSurvey(ctx context.Context, t Target, m *Mix, onSecond func(found uint64)) (*Survey, error) {
	s := &Survey{mix: m}
	found, stop := startProgressCounter(onSecond)
	defer stop()
	walk := keyWalk{target: t, keys: m.Range()}
	walk.needsValues = func() bool { return m.Writes() || s.valueBytesRead < maxSurveyValueBytes }
	walk.visit = func(keys []storedKey) error {
		for _, k := range keys {
			s.recordKey(k)
		}
		found.Add(uint64(len(keys)))
		return nil
	}
	if m.hasOpKind(OpInsert) {
		walk.keys.Count = MaxKeys
	}
	err := walk.walkByListing(ctx)
	if errors.Is(err, errNoListing) {
		m.insertsIfAbsent = true // without a listing, the keys behind those of the workload stay unknown
		walk.keys.Count = m.Keys.Count - min(walk.keys.First, m.Keys.Count)
		err = walk.walkByGets(ctx)
	}
	s.markAbsentBelow(m.Keys.Count)
	return s, err
}

func (s *Survey) recordKey(k storedKey) {
	s.markAbsentBelow(k.number)
	s.nextKeyNumber, s.valueBytesRead = k.number+1, s.valueBytesRead+uint64(len(k.value))
	if k.value != nil && !s.mix.Range().hasBenchValue(k) {
		s.add(k.key)
		return
	}
	s.End = k.number + 1
	size, fixed := s.mix.Sizes.Fixed()
	switch {
	case !s.mix.Reads() || k.number >= s.mix.Keys.Count:
	case k.size < MinValueSize && s.mix.Verifies() && k.version != 0: // without a version, it cannot be replaced safely
		s.missingRanges, s.Missing = append(s.missingRanges, missingKeyRange{first: k.number, count: 1, version: k.version}), s.Missing+1
	case fixed && k.size != uint64(size):
		s.OtherSize++
	}
}

// markAbsentBelow records that no key exists between the last visited one and number.
func (s *Survey) markAbsentBelow(number uint64) {
	number = min(number, s.mix.Keys.Count)
	if s.mix.NeedsKeys() && s.nextKeyNumber < number {
		s.missingRanges, s.Missing = append(s.missingRanges, missingKeyRange{first: s.nextKeyNumber, count: number - s.nextKeyNumber}), s.Missing+number-s.nextKeyNumber
	}
}

// maxConcurrentLoadBatches is the number of batches that Survey.Load has in progress.
const maxConcurrentLoadBatches = 4

// Load writes the missing keys, with the values that the function Load gives them. It overwrites no key that has
// changed since the survey. onSecond, if not nil, is called once a second with the number of finished keys. Load may be
// called once.
func (s *Survey) Load(ctx context.Context, t Target, onSecond func(done uint64)) (Loaded, error) {
	start := time.Now()
	done, stop := startProgressCounter(onSecond)
	defer stop()
	var mu sync.Mutex // guards s.missingRanges and loaded
	var loaded Loaded
	err := forEachParallel(ctx, maxConcurrentLoadBatches, maxConcurrentLoadBatches, func(ctx context.Context, _ int, _ uint64) error {
		for {
			mu.Lock()
			changes, bytes := s.nextBatch()
			mu.Unlock()
			if len(changes) == 0 {
				return nil
			}
			if _, err := applyMutations(ctx, t, changes); err != nil {
				return fmt.Errorf("load %w", err)
			}
			mu.Lock()
			loaded.Keys, loaded.Bytes = done.Add(uint64(len(changes))), loaded.Bytes+bytes
			mu.Unlock()
		}
	})
	loaded.Elapsed = time.Since(start)
	return loaded, err
}

// nextBatch takes the next keys out of missingRanges. bytes counts their names and values.
func (s *Survey) nextBatch() (changes []keyMutation, bytes uint64) {
	for len(s.missingRanges) > 0 && len(changes) < maxBatchMutations && bytes < maxBatchBytes {
		g := &s.missingRanges[0]
		key := s.mix.Keys.Append(nil, g.first)
		size := s.mix.Sizes.next(rand.New(rand.NewPCG(s.mix.Seed, g.first)))
		value := AppendValue(nil, key, loadCounterBase+g.first, size)
		if s.mix.hasOpKind(OpIncr) {
			value = strconv.AppendUint(nil, counterStart(key), 10)
		}
		changes = append(changes, keyMutation{key: key, value: value, expectedVersion: g.version})
		bytes += uint64(len(key) + len(value))
		g.first, g.count = g.first+1, g.count-1
		if g.count == 0 {
			s.missingRanges = s.missingRanges[1:]
		}
	}
	return changes, bytes
}

// startProgressCounter returns a counter, and calls onSecond with it once a second until stop is called. onSecond may
// be nil.
func startProgressCounter(onSecond func(uint64)) (counter *atomic.Uint64, stop func()) {
	counter = new(atomic.Uint64)
	return counter, everySecond(func() {
		if onSecond != nil {
			onSecond(counter.Load())
		}
	})
}
