package bench

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// hasBenchValue reports whether the harness wrote the value of k. The name of a key is no proof: an application may
// use it, too.
func (r KeyRange) hasBenchValue(k storedKey) bool {
	switch {
	case r.Counters:
		number, err := strconv.ParseUint(string(k.value), 10, 63)
		return err == nil && isCounterValue(k.key, number)
	case len(k.value) == 0:
		return r.Empty
	case len(k.value) < MinValueSize:
		return bytes.Equal(k.value, AppendValue(nil, k.key, loadCounterBase+k.number, len(k.value)))
	}
	_, err := CheckValue(k.key, k.value)
	return err == nil
}

// maxIncrements is how far a counter can count before the harness no longer recognizes it.
const maxIncrements = 1_000_000_000_000

// counterStart returns the first value of a counter. A number has no room for a checksum, so its leading digits follow
// from the key.
func counterStart(key []byte) uint64 {
	const first, choices = 7_000_000, 1_000_000
	return (first + xxhash.Sum64(key)%choices) * maxIncrements
}

func isCounterValue(key []byte, number uint64) bool { return number-counterStart(key) < maxIncrements }

// ForeignKeys counts the keys with a value that the harness did not write. FirstForeign is one of them.
type ForeignKeys struct {
	Foreign      uint64
	FirstForeign string
}

func (f *ForeignKeys) add(key []byte) {
	f.Foreign++
	if f.Foreign == 1 {
		f.FirstForeign = string(key)
	}
}

// FindForeignKeys reads every key of the range that exists, and changes none. Call it before anything that overwrites
// the range. onSecond, if not nil, is called once a second with the number of keys found.
func FindForeignKeys(ctx context.Context, t Target, keys KeyRange, onSecond func(found uint64)) (ForeignKeys, error) {
	if err := keys.validate(); err != nil {
		return ForeignKeys{}, err
	}
	found, stop := startProgressCounter(onSecond)
	defer stop()
	return findForeignKeys(ctx, t, keys, found)
}

// WasLoaded reports whether samples from all parts of m's keys are complete, and have the values of the harness. An
// earlier load has then checked all keys. It is false for a set that gets inserts.
func WasLoaded(ctx context.Context, t Target, m *KeySet) (bool, error) {
	const samples, sampleKeys = 8, 256
	all := m.Range()
	if m.hasOpKind(OpInsert) || all.Count <= samples*sampleKeys { // a survey of so few takes no longer
		return false, nil
	}
	for i := range uint64(samples) {
		sample, found := all, new(atomic.Uint64)
		sample.First, sample.Count = (all.Count-sampleKeys)*i/(samples-1), sampleKeys
		foreign, err := findForeignKeys(ctx, t, sample, found)
		if err != nil || foreign.Foreign > 0 || found.Load() < sampleKeys {
			return false, err
		}
	}
	return true, nil
}

func findForeignKeys(ctx context.Context, t Target, keys KeyRange, found *atomic.Uint64) (ForeignKeys, error) {
	var foreign ForeignKeys
	walk := keyWalk{target: t, keys: keys, needsValues: func() bool { return true }}
	walk.visit = func(stored []storedKey) error {
		for _, k := range stored {
			if !keys.hasBenchValue(k) {
				foreign.add(k.key)
			}
		}
		found.Add(uint64(len(stored)))
		return nil
	}
	err := walk.walkByListing(ctx)
	if errors.Is(err, errNoListing) {
		err = walk.walkByGets(ctx)
	}
	return foreign, err
}
