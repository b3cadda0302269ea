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

// maxCleanPasses limits how often Clean walks the range. A write that was cut off at the end of a run can still arrive
// during the first pass.
const maxCleanPasses = 4

// Clean deletes the keys of the range whose values the harness wrote. Targets of Kring delete a key only at the version
// that was checked. onSecond, if not nil, is called once a second with the number of deleted keys.
func Clean(ctx context.Context, t Target, keys KeyRange, onSecond func(removed uint64)) (Cleaned, error) {
	if err := keys.validate(); err != nil {
		return Cleaned{}, err
	}
	removed, stop := startProgressCounter(onSecond)
	defer stop()
	for range maxCleanPasses {
		var own, foreign uint64
		walk := keyWalk{target: t, keys: keys, needsValues: func() bool { return true }}
		walk.visit = func(found []storedKey) error {
			var changes []keyMutation
			for _, k := range found {
				if keys.hasBenchValue(k) {
					changes = append(changes, keyMutation{key: k.key, expectedVersion: k.version, isDelete: true})
				}
			}
			own, foreign = own+uint64(len(changes)), foreign+uint64(len(found)-len(changes))
			n, err := applyMutations(ctx, t, changes)
			removed.Add(n)
			return err
		}
		err := walk.walkByListing(ctx)
		if errors.Is(err, errNoListing) {
			if keys.First+keys.Count == MaxKeys {
				return Cleaned{Removed: removed.Load()}, fmt.Errorf("give the number of keys, because %w", err)
			}
			err = walk.walkByGets(ctx)
		}
		if err != nil || own == 0 {
			return Cleaned{Removed: removed.Load(), Foreign: foreign}, err
		}
	}
	return Cleaned{Removed: removed.Load()}, errors.New("the keys are being written again: stop other runs with the same key prefix")
}
