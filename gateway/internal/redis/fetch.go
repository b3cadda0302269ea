package redis

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// readState is what an attempt has read. It lasts through the attempt's passes.
//
// A script finds the keys that it has not declared one after the other, and each would cost a request. So a pass guesses that
// they are absent. The attempt then reads them together, and makes another pass if one exists.
type readState struct {
	readCache        map[string]*client.OpResult
	readCount        int  // moments at which the keys were read
	skipValues       bool // no command needs a value
	reservation      client.Reservation
	reservedKeys     []string
	holdsReservation bool      // the reservation was made, and no commit has ended it
	workBegan        time.Time // set after the wait for a reservation

	undeclaredKeys        []keyAccess
	speculativePassesLeft int
	assumedAbsent         []string // the keys that this pass has guessed
	uncachedKeyCount      int      // keys that a try of a bulk task did not know
}

const (
	readsBeforeSpeculation = 2 // another pass costs about as much as these
	maxSpeculativePasses   = 4
)

// prefetch reads the keys that the tasks declare. It omits a key that is replaced before it is read. It returns the uses with
// which each pass begins.
func (at *attempt) prefetch(tasks []*task, hints *retryHints) ([]keyAccess, error) {
	var uses []keyAccess
	seen, opens, scripts := map[string]bool{}, false, false
	for _, t := range tasks {
		for key := range t.watchedKeys {
			uses = append(uses, keyAccess{key: key})
		}
		at.mayWrite = at.mayWrite || t.mayWrite
		scripts = scripts || slices.ContainsFunc(t.steps, func(s step) bool { return s.script != nil })
		for _, u := range t.keyAccesses {
			opens = opens || u.access&command.ReadsValue != 0
			if !seen[u.key] {
				seen[u.key], uses = true, append(uses, u)
			}
		}
	}
	at.skipValues = !opens && !scripts && len(hints.undeclaredKeys) == 0
	if scripts {
		at.speculativePassesLeft = maxSpeculativePasses
	}
	if b := hints.bulk; b != nil && scripts {
		at.speculativePassesLeft = maxSpeculativeBulkTries - b.tries
	}
	if len(seen) > client.MaxAtomicOps {
		if len(tasks) == 1 && tasks[0].steps[0].script != nil {
			return nil, nil // the script may use fewer keys than it declares, or catch the error
		}
		return nil, tooManyKeys(client.MaxAtomicOps)
	}
	var wanted []keyAccess
	for _, u := range uses {
		if u.access&command.ReadsMeta != 0 && u.key != layout.EmptyKey {
			wanted = append(wanted, u)
		}
	}
	for _, u := range hints.undeclaredKeys {
		if !seen[u.key] && len(wanted) < client.MaxAtomicOps {
			wanted = append(wanted, u)
		}
	}
	keys, err := at.reserveHotKeys(wanted)
	for _, key := range at.reservedKeys {
		if !seen[key] { // the commit ends the reservation of each key that has a keyState
			uses = append(uses, keyAccess{key, command.ReadsMeta})
		}
	}
	if err != nil {
		return nil, err
	}
	at.workBegan = time.Now()
	pages, err := at.pagesToPrefetch(keys)
	if err != nil {
		return nil, err
	}
	return uses, at.readKeys(append(keys, pages...))
}

// fetchKeys gives each key a keyState, and fills those that a command needs.
func (at *attempt) fetchKeys(uses []keyAccess) error {
	var added, missing []string
	for _, u := range uses {
		s := at.keyStates[u.key]
		if s == nil {
			s = &keyState{access: u.access}
			at.keyStates[u.key], at.txnBytes, added = s, at.txnBytes+len(u.key)+opOverheadBytes, append(added, u.key)
		}
		if u.access&command.ReadsMeta != 0 && !s.fetched && !s.changed && u.key != layout.EmptyKey {
			s.fetched, missing = true, append(missing, u.key)
			if at.readCache[u.key] == nil && at.hints.bulk == nil {
				at.undeclaredKeys = append(at.undeclaredKeys, u)
			}
		}
	}
	var err error
	switch {
	case at.needsBulk(len(at.undeclaredKeys) + len(at.hints.undeclaredKeys)), at.mayBeBulk && at.opCount() > at.keyLimit:
		err = errRetryAsBulk
	case at.opCount() > at.keyLimit:
		err = at.tooManyKeys()
	case len(missing) > 0:
		err = at.loadEntries(missing)
	}
	if err != nil { // a script can catch a limit, and continue
		for _, key := range missing {
			*at.keyStates[key] = keyState{}
		}
		for _, key := range added {
			delete(at.keyStates, key)
			at.txnBytes -= len(key) + opOverheadBytes
		}
	}
	return err
}

func (at *attempt) loadEntries(keys []string) error {
	var unknown []string
	for _, key := range keys {
		if at.readCache[key] == nil {
			unknown = append(unknown, key)
		}
	}
	var err error
	switch {
	case at.hints.bulk != nil:
		err = at.readOrAssumeAbsent(unknown)
	case at.speculativePassesLeft > 0 && len(at.undeclaredKeys) > readsBeforeSpeculation:
		at.assumedAbsent = append(at.assumedAbsent, unknown...)
	default:
		err = at.readKeys(unknown)
	}
	if err != nil {
		return err
	}
	for _, key := range keys {
		r := at.readCache[key]
		if r == nil || r.Err != nil {
			continue
		}
		value, s := resp.Text(r.Value.Value), at.keyStates[key]
		memory := command.EstimateMemory(r.Attributes.ContentType, value)
		if err := at.chargeMemory(memory); err != nil {
			return err
		}
		s.decodedBytes = memory - len(value)
		at.stepsInSlice += s.decodedBytes / bytesPerStep
		var expiry command.Expiry
		if !r.Attributes.Expires.IsZero() {
			expiry = command.Expiry{AtMillis: r.Attributes.Expires.UnixMilli(), RemainingMillis: max(r.TTL.Milliseconds(), 1)}
		}
		s.entry, s.version = command.NewStoredEntry(key, r.Attributes.ContentType, value, expiry, &r.Attributes), r.Version
	}
	return nil
}

// verifyAssumedAbsent reads the keys that the pass has guessed, and reports whether all are absent.
func (at *attempt) verifyAssumedAbsent() (right bool, err error) {
	slices.Sort(at.assumedAbsent)
	keys := slices.Compact(at.assumedAbsent)
	at.assumedAbsent, at.speculativePassesLeft = nil, at.speculativePassesLeft-1
	if err := at.readKeys(keys); err != nil {
		return false, err
	}
	return !slices.ContainsFunc(keys, func(key string) bool { return at.readCache[key].Err == nil }), nil
}

func (at *attempt) readKeys(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return at.readAndCache(keys, func() ([]client.OpResult, error) {
		if at.mayWrite && !at.hints.readOnly && len(keys) > 1 {
			return at.readPerPartition(keys)
		}
		return at.readConsistent(at.ctx, keys)
	})
}

// readAndCache runs a read, and keeps its results.
func (at *attempt) readAndCache(keys []string, read func() ([]client.OpResult, error)) error {
	at.releaseCPU()
	at.readCount++
	began := time.Now()
	results, err := read()
	at.waitTime += time.Since(began)
	if kverr.CodeOf(err) == kverr.ValueTooLarge {
		return &limitError{message: kverr.As(err).Message, wholeAttempt: true}
	}
	if err != nil {
		return asReadError(err)
	}
	for i := range results {
		if r := &results[i]; r.Err != nil && kverr.CodeOf(r.Err) != kverr.NotFound {
			return asReadError(r.Err)
		}
		at.readCache[keys[i]] = &results[i]
	}
	return nil
}

// readConsistent returns the keys as they were at one moment.
func (at *attempt) readConsistent(ctx context.Context, keys []string) ([]client.OpResult, error) {
	if len(keys) > 1 {
		return at.readAtomic(ctx, keys)
	}
	return at.readMetered(ctx, func(ctx context.Context) ([]client.OpResult, error) {
		results := make([]client.OpResult, 1)
		if r := &results[0]; at.skipValues {
			r.Value, r.Err = at.Client.Head(ctx, resp.Bytes(keys[0]))
		} else {
			r.Value, r.Err = at.Client.Get(ctx, resp.Bytes(keys[0]))
		}
		return results, nil
	})
}

// readPerPartition reads each partition once, at a moment of its own. The commit confirms the keys anyway.
func (at *attempt) readPerPartition(keys []string) ([]client.OpResult, error) {
	table, shares := at.Client.Table(), map[ring.PartitionID][]int{}
	for i, key := range keys {
		id := partitionOf(table, key)
		shares[id] = append(shares[id], i)
	}
	if len(shares) == 1 {
		return at.readAtomic(at.ctx, keys)
	}
	at.readCount += len(shares) - 1
	return at.readMetered(at.ctx, func(ctx context.Context) ([]client.OpResult, error) {
		return at.readPartitionGroups(ctx, keys, shares)
	})
}

// readPartitionGroups reads keys. shares has their indexes, by partition.
func (at *attempt) readPartitionGroups(ctx context.Context, keys []string, shares map[ring.PartitionID][]int) ([]client.OpResult, error) {
	const concurrent = 64
	results := make([]client.OpResult, len(keys))
	var bytes atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrent)
	for id, places := range shares {
		group.Go(func() error {
			ops := make([]client.Op, len(places))
			for i, place := range places {
				ops[i] = client.Op{Kind: client.OpGet, Key: resp.Bytes(keys[place])}
			}
			began := time.Now()
			share, err := at.Client.Atomic(ctx, ops)
			if err != nil && time.Since(began) > at.config.commandTimeout/2 {
				at.unresponsivePartitions.add(id)
			}
			for i := range share {
				results[places[i]] = share[i]
				if bytes.Add(int64(len(share[i].Value.Value))) > client.MaxAtomicBytes {
					return kverr.New(kverr.ValueTooLarge, fmt.Sprintf("the values together have more than %d MiB: split the command", client.MaxAtomicBytes>>20))
				}
			}
			return err
		})
	}
	return results, group.Wait()
}

func getOpsFor(keys []string) []client.Op {
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.Op{Kind: client.OpGet, Key: resp.Bytes(key)}
	}
	return ops
}

func (at *attempt) readAtomic(ctx context.Context, keys []string, options ...client.Option) ([]client.OpResult, error) {
	return at.readMetered(ctx, func(ctx context.Context) ([]client.OpResult, error) {
		return at.Client.Atomic(ctx, getOpsFor(keys), options...)
	})
}

// readMetered charges the values of a read while they arrive. The attempt keeps that memory for their use.
func (at *attempt) readMetered(
	ctx context.Context, read func(context.Context) ([]client.OpResult, error),
) ([]client.OpResult, error) {
	return core.TryReadMetered(ctx, at.memory, func(ctx context.Context) ([]client.OpResult, int, error) {
		results, err := read(ctx)
		return results, 0, err
	})
}
