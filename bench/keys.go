package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// MaxKeys is the number of keys that twelve digits can name.
const MaxKeys = 1_000_000_000_000

// KeyRange names the keys First to First+Count-1 of the harness.
type KeyRange struct {
	Prefix       string
	First, Count uint64
	Counters     bool // the values are the decimal numbers of the workload incr
	Empty        bool // the harness was asked for values of 0 bytes, so it owns empty values
}

func (r KeyRange) key(number uint64) []byte { return Keys{Prefix: r.Prefix}.Append(nil, number) }

// String returns the first and the last key.
func (r KeyRange) String() string {
	return fmt.Sprintf("%s to %s", r.key(r.First), r.key(r.First+max(r.Count, 1)-1))
}

// parseKeyNumber returns the number of a key. ok is false unless the key is the prefix and exactly twelve digits.
func (r KeyRange) parseKeyNumber(key []byte) (number uint64, ok bool) {
	digits, ok := bytes.CutPrefix(key, []byte(r.Prefix))
	if !ok || len(digits) != keyDigits {
		return 0, false
	}
	for _, digit := range digits { // listings parse every key, and strconv takes several times as long
		if digit < '0' || digit > '9' {
			return 0, false
		}
		number = 10*number + uint64(digit-'0')
	}
	return number, true
}

func (r KeyRange) validate() error {
	if r.Count == 0 || r.Count > MaxKeys || r.First > MaxKeys-r.Count {
		return fmt.Errorf("a range needs at least one key, and numbers below %d", uint64(MaxKeys))
	}
	return nil
}

// storedKey is a key that exists in the target.
type storedKey struct {
	key, value    []byte // value is nil if it was not requested
	version, size uint64
	number        uint64 // set by keyWalk
}

// keyMutation is a conditional write or delete of one key.
type keyMutation struct {
	key, value      []byte
	expectedVersion uint64 // 0: the key must be absent
	isDelete        bool
}

// bulkTarget is a Target that reads and changes many keys in one request.
type bulkTarget interface {
	// listPage lists the first keys from start on and below end. more is false if no key follows them.
	listPage(ctx context.Context, start, end []byte, values bool) (keys []storedKey, more bool, err error)
	// applyBatch returns the error of each change, or one error for the whole request.
	applyBatch(ctx context.Context, changes []keyMutation) ([]error, error)
}

// Limits of one request to a bulk target.
const (
	maxPageKeys       = 2000
	maxBatchMutations = 500
	maxBatchBytes     = 1 << 20 // total size of values; the last value may exceed it
	maxPageBytes      = 8 << 20 // total size of values, as above; a gateway has the same limit
)

// errNoListing means that a target cannot list its keys.
var errNoListing = errors.New("the target does not list keys")

// isPermanentError reports whether a target lacks a kind of request, or does not allow it. A retry would not help.
func isPermanentError(ctx context.Context, err error) bool {
	code := kverr.CodeOf(err)
	return err != nil && ctx.Err() == nil && !kverr.Retryable(code) && code != kverr.OutcomeUnknown
}

// keyWalk visits the keys of a range that exist.
type keyWalk struct {
	target      Target
	keys        KeyRange
	needsValues func() bool             // reports whether the next page needs values
	visit       func([]storedKey) error // gets the keys in order
}

// walkByListing walks by listings. It returns errNoListing if the target refuses one. Keys that were visited before
// are below w.keys.First then, so that walkByGets can continue.
func (w *keyWalk) walkByListing(ctx context.Context) error {
	target, ok := w.target.(bulkTarget)
	if !ok {
		return errNoListing
	}
	limit := w.keys.First + w.keys.Count
	start, end := w.keys.key(w.keys.First), append(w.keys.key(limit-1), 0)
	for more := true; more; {
		var page []storedKey
		err := retry(ctx, loadAttempts, func() (err error) {
			page, more, err = target.listPage(ctx, start, end, w.needsValues())
			return err
		})
		switch {
		case isPermanentError(ctx, err):
			return fmt.Errorf("%w: %w", errNoListing, err)
		case err != nil:
			return fmt.Errorf("list the keys: %w", err)
		case len(page) == 0:
			return nil
		}
		start = append(bytes.Clone(page[len(page)-1].key), 0)
		var numbered []storedKey
		for _, k := range page {
			k.number, ok = w.keys.parseKeyNumber(k.key)
			if ok {
				numbered = append(numbered, k)
				w.keys.First, w.keys.Count = k.number+1, limit-k.number-1
			}
		}
		if err := w.visit(numbered); err != nil {
			return err
		}
	}
	return nil
}

// walkByGets walks with one read for each number of the range.
func (w *keyWalk) walkByGets(ctx context.Context) error {
	for w.keys.Count > 0 {
		found := make([]storedKey, min(w.keys.Count, defaultWorkers))
		err := forEachParallel(ctx, uint64(len(found)), len(found), func(ctx context.Context, _ int, i uint64) error {
			number := w.keys.First + i
			key := w.keys.key(number)
			err := retry(ctx, loadAttempts, func() error {
				got, err := w.target.Get(ctx, key, nil)
				if err == nil {
					found[i] = storedKey{key: key, value: append([]byte{}, got.Value...), version: got.Version, size: uint64(len(got.Value)), number: number}
				}
				return err
			})
			if err != nil && kverr.CodeOf(err) != kverr.NotFound {
				return fmt.Errorf("read key %q: %w", key, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		w.keys.First, w.keys.Count = w.keys.First+uint64(len(found)), w.keys.Count-uint64(len(found))
		if err := w.visit(slices.DeleteFunc(found, func(k storedKey) bool { return k.key == nil })); err != nil {
			return err
		}
	}
	return nil
}

// applyMutations makes the changes, and returns how many took effect. It skips a change whose condition fails. The
// conditions make every retry safe.
func applyMutations(ctx context.Context, t Target, changes []keyMutation) (uint64, error) {
	var applied atomic.Uint64
	if target, ok := t.(bulkTarget); ok && len(changes) > 0 {
		// Whatever the batch leaves undone is sent key by key, with retries. That also reports the cause of a failure.
		failures, err := target.applyBatch(ctx, changes)
		if err == nil {
			var undone []keyMutation
			for i, failure := range failures {
				if failure == nil {
					applied.Add(1)
				} else {
					undone = append(undone, changes[i])
				}
			}
			changes = undone
		}
	}
	err := forEachParallel(ctx, uint64(len(changes)), defaultWorkers, func(ctx context.Context, _ int, i uint64) error {
		err := retry(ctx, loadAttempts, func() error { return applyMutation(ctx, t, changes[i]) })
		switch code := kverr.CodeOf(err); {
		case err == nil:
			applied.Add(1)
		case code != kverr.PreconditionFailed && code != kverr.NotFound:
			return fmt.Errorf("key %q: %w", changes[i].key, err)
		}
		return nil
	})
	return applied.Load(), err
}

// versionDeleter is a Target that can delete a key only if it has a given version.
type versionDeleter interface {
	deleteIfVersion(ctx context.Context, key []byte, version uint64) error
}

func applyMutation(ctx context.Context, t Target, c keyMutation) (err error) {
	conditional, ok := t.(versionDeleter)
	switch {
	case !c.isDelete:
		_, err = t.CompareAndSwap(ctx, c.key, c.value, c.expectedVersion)
	case ok:
		err = conditional.deleteIfVersion(ctx, c.key, c.expectedVersion)
	default:
		_, err = t.Delete(ctx, c.key)
	}
	return err
}
