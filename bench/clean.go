package bench

import (
	"context"
	"errors"
	"fmt"
)

// Cleaned is the result of Clean.
type Cleaned struct {
	Removed uint64
	// Foreign counts the keys in the range that stay, because the harness did not write their values.
	Foreign uint64
}

// cleanPasses limits how often Clean walks the range. A write that was cut off at the end of a run can still arrive
// during the first pass.
const cleanPasses = 4

// Clean deletes the keys of the range whose values the harness wrote. Targets of Kring delete a key only at the version
// that was checked. onSecond, if not nil, is called once a second with the number of deleted keys.
func Clean(ctx context.Context, t Target, keys KeyRange, onSecond func(removed uint64)) (Cleaned, error) {
	if keys.Count == 0 || keys.Count > MaxKeys || keys.First > MaxKeys-keys.Count {
		return Cleaned{}, fmt.Errorf("a range needs at least one key, and numbers below %d", uint64(MaxKeys))
	}
	removed, stop := progress(onSecond)
	defer stop()
	for range cleanPasses {
		var own, foreign uint64
		walk := keyWalk{target: t, keys: keys, values: func() bool { return true }}
		walk.visit = func(found []storedKey) error {
			var changes []change
			for _, k := range found {
				if keys.owns(k) {
					changes = append(changes, change{key: k.key, version: k.version, remove: true})
				}
			}
			own, foreign = own+uint64(len(changes)), foreign+uint64(len(found)-len(changes))
			n, err := apply(ctx, t, changes)
			removed.Add(n)
			return err
		}
		err := walk.list(ctx)
		if errors.Is(err, errNoListing) {
			if keys.First+keys.Count == MaxKeys {
				return Cleaned{Removed: removed.Load()}, fmt.Errorf("give the number of keys, because %w", err)
			}
			err = walk.read(ctx)
		}
		if err != nil || own == 0 {
			return Cleaned{Removed: removed.Load(), Foreign: foreign}, err
		}
	}
	return Cleaned{Removed: removed.Load()}, errors.New("the keys are being written again: stop other runs with the same key prefix")
}
