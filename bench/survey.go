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
	// End is the number after the last key of the harness. Earlier inserts can put it above the workload's keys.
	End uint64

	set            *KeySet
	missingRanges  []missingKeyRange // sorted by key
	nextKeyNumber  uint64            // number after the last visited key
	valueBytesRead uint64
}

// missingKeyRange is a run of keys to write, each only if it has this version.
type missingKeyRange struct{ first, count, version uint64 }

// TakeSurvey looks at the keys of m in the target, and changes none. onSecond, if not nil, is called once a second with
// the number of keys found.
func TakeSurvey(ctx context.Context, t Target, m *KeySet, onSecond func(found uint64)) (*Survey, error) {
	s := &Survey{set: m}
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
		walk.keys.Count = m.keys.Count - min(walk.keys.First, m.keys.Count)
		err = walk.walkByGets(ctx)
	}
	s.markAbsentBelow(m.keys.Count)
	return s, err
}

func (s *Survey) recordKey(k storedKey) {
	s.markAbsentBelow(k.number)
	s.nextKeyNumber, s.valueBytesRead = k.number+1, s.valueBytesRead+uint64(len(k.value))
	if k.value != nil && !s.set.Range().hasBenchValue(k) {
		s.add(k.key)
		return
	}
	s.End = k.number + 1
	tooShort := k.size < MinValueSize && s.set.config.Sizes.Least() >= MinValueSize
	// Without a version, the value cannot be replaced safely.
	if tooShort && s.set.Reads() && k.number < s.set.keys.Count && k.version != 0 {
		s.missingRanges = append(s.missingRanges, missingKeyRange{first: k.number, count: 1, version: k.version})
		s.Missing++
	}
}

// markAbsentBelow records that no key exists between the last visited one and number.
func (s *Survey) markAbsentBelow(number uint64) {
	number = min(number, s.set.keys.Count)
	if s.set.NeedsKeys() && s.nextKeyNumber < number {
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
		g, c := &s.missingRanges[0], s.set.config
		key := s.set.keys.Append(nil, g.first)
		size := c.Sizes.next(rand.New(rand.NewPCG(c.Seed, g.first)))
		value := appendValue(nil, key, loadCounterBase+g.first, size, c.Sizes.Compressible)
		if s.set.hasOpKind(OpIncr) {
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
