package redis

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// A task that turns out to need thousands of keys or pages starts again as a bulk task. Its user often cannot split it, as with
// the scripts of BullMQ. It is still one transaction, and differs in four ways:
//
//   - It runs alone, and has more time.
//   - It keeps the undeclared keys that it has read from try to try. A try that has guessed ends after reading them.
//   - The primaries guard the absent ones (client.Guarded). These keys get no keyState, and no place in the transaction.
//   - From the second try on, it reserves its declared keys. So other writers of those wait only for the last pass and the commit.

// bulkState is what the tries of a bulk task share.
type bulkState struct {
	readCache      map[string]*client.OpResult // the absent keys of one guard share their result
	readCacheBytes int                         // excludes the values
	tries          int
}

const (
	// bulkThreshold is the number of keys and pages from which a task is a bulk task. Fewer need a small part of commandTimeout.
	bulkThreshold = 2048
	// bulkTimeoutFactor is the time of a bulk task, as a multiple of commandTimeout. Guards last longer than that.
	bulkTimeoutFactor = 20
	// maxSpeculativeBulkTries is maxSpeculativePasses for a bulk task. Without guesses, it would read each key alone.
	maxSpeculativeBulkTries = 16
	// keysBeforeSpeculation is more than the undeclared keys of an ordinary script of BullMQ.
	keysBeforeSpeculation = 32
	// A node serves the requests of a gateway in order. So few and small reads keep other clients from waiting.
	keysPerBulkRead        = 1024
	maxConcurrentBulkReads = 4
	// absentKeyBytes and presentKeyBytes are the memory of a known key, without its name and value.
	absentKeyBytes  = 64
	presentKeyBytes = 512
)

var (
	errRetryAsBulk       = errors.New("the task must run again as a bulk task")
	errRetryWithMoreKeys = errors.New("the bulk task has read further keys, and must run again")
	errBulkTimeout       = kverr.New(kverr.Unavailable, "the command needs thousands of keys or pages, and has not ended in time: nothing was "+
		"written, so try again, or split it")
	assumedAbsentResult = &client.OpResult{Err: client.ErrNotFound}
)

// runBulkUntilCommitted is runUntilCommitted for a bulk task.
func (s *Server) runBulkUntilCommitted(t *task, began time.Time) error {
	limit := s.newTimeLimit([]*task{t}, began.Add(bulkTimeoutFactor*s.config.commandTimeout))
	defer limit.release()
	tasks, b := []*task{t}, &bulkState{readCache: map[string]*client.OpResult{}}
	s.scheduler.markLongRunning(keysToWrite(tasks))
	for l := (retryHints{maxWaiters: maxWaitersPerAttempt, bulk: b}); ; b.tries++ {
		err := s.runAttempt(limit, tasks, &l)
		switch {
		case err != nil && limit.ctx.Err() != nil && !isOutcomeUnknown(err) && !isLimitError(err):
			return errBulkTimeout
		case errors.Is(err, errConflict):
			s.metrics.conflicts.Inc()
		case !errors.Is(err, errRetryWithMoreKeys) && !errors.Is(err, errRetryWithFewerWaiters) && !errors.Is(err, core.ErrNoMemory):
			return err
		}
		if time.Since(began) > s.config.commandTimeout && t.clientLeft() {
			return errClientLeft
		}
	}
}

// needsBulk reports whether an attempt that has so many keys or pages must start again as a bulk task.
func (at *attempt) needsBulk(count int) bool {
	return at.mayBeBulk && knob.Exceeds("redis.bulk-keys", count, bulkThreshold)
}

// readAssumedAbsent ends a try of a bulk task that has guessed.
func (at *attempt) readAssumedAbsent() error {
	defer func() { // after an error, no later try may take a guess for a read
		for _, key := range at.assumedAbsent {
			if at.readCache[key] == assumedAbsentResult {
				delete(at.readCache, key)
				at.hints.bulk.readCacheBytes -= len(key) + absentKeyBytes
			}
		}
	}()
	at.endReservation()
	at.holdsReservation = false
	at.memory.TryAdd(-at.memoryUsed())
	if err := at.chargeMemory(at.hints.bulk.readCacheBytes); err != nil {
		return err
	}
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(at.ctx)
	group.SetLimit(maxConcurrentBulkReads)
	for _, keys := range groupByPartition(at.Client.Table(), at.assumedAbsent) {
		for some := range slices.Chunk(keys, keysPerBulkRead) {
			group.Go(func() error { return at.readBulk(ctx, some, &mu) })
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	at.hints.maxWorkDuration = max(at.hints.maxWorkDuration, time.Since(at.workBegan))
	return errRetryWithMoreKeys
}

// readBulk reads keys of one partition. mu guards the attempt.
func (at *attempt) readBulk(ctx context.Context, keys []string, mu *sync.Mutex) error {
	b := at.hints.bulk
	results, err := at.readAtomic(ctx, keys, b.txnOptions()...)
	if half := len(keys) / 2; kverr.CodeOf(err) == kverr.ValueTooLarge && half > 0 {
		if err := at.readBulk(ctx, keys[:half], mu); err != nil {
			return err
		}
		return at.readBulk(ctx, keys[half:], mu)
	}
	if err != nil {
		return asReadError(err)
	}
	mu.Lock()
	defer mu.Unlock()
	var absent *client.OpResult
	bytes := 0
	for i, r := range results {
		switch {
		case r.Err == nil:
			b.readCache[keys[i]], b.readCacheBytes, bytes = new(r), b.readCacheBytes+presentKeyBytes, bytes+presentKeyBytes+len(r.Value.Value)
			continue
		case kverr.CodeOf(r.Err) != kverr.NotFound:
			return asReadError(r.Err)
		case absent == nil:
			absent = &client.OpResult{Err: r.Err, Guard: r.Guard}
		}
		b.readCache[keys[i]] = absent
	}
	return at.chargeMemory(bytes)
}

// txnOptions returns the options of the task's transactions. b may be nil.
func (b *bulkState) txnOptions() []client.Option {
	if b == nil {
		return nil
	}
	return []client.Option{client.Guarded()}
}

// groupByPartition returns the keys of each partition, in the order of the partitions.
func groupByPartition(table *ring.Table, keys []string) (shares [][]string) {
	of := map[ring.PartitionID][]string{}
	for _, key := range keys {
		id := partitionOf(table, key)
		of[id] = append(of[id], key)
	}
	for _, id := range slices.Sorted(maps.Keys(of)) {
		shares = append(shares, of[id])
	}
	return shares
}

// readOrAssumeAbsent reads the first few keys of a try that are not known. They may depend on keys that change all the time, so they must not
// end the try. It guesses that further keys are absent.
func (at *attempt) readOrAssumeAbsent(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	at.uncachedKeyCount += len(keys)
	if at.uncachedKeyCount <= keysBeforeSpeculation || at.speculativePassesLeft <= 0 {
		return at.readKeys(keys)
	}
	bytes := 0
	for _, key := range keys {
		at.readCache[key], bytes = assumedAbsentResult, bytes+len(key)+absentKeyBytes
	}
	at.assumedAbsent, at.hints.bulk.readCacheBytes = append(at.assumedAbsent, keys...), at.hints.bulk.readCacheBytes+bytes
	return at.chargeMemory(bytes)
}

// absenceGuards are those of one partition on which a pass depends.
type absenceGuards struct {
	key string // one of their keys, which carries the condition
	ids []client.Guard
}

// dropGuardedKeys follows a command of a bulk task. It removes the states of the keys that are guarded, or guessed,
// and unchanged. It also returns the memory of the collections that the command has deleted.
func (at *attempt) dropGuardedKeys(uses []keyAccess) {
	for _, u := range uses {
		s, r := at.keyStates[u.key], at.readCache[u.key]
		_, watched := at.tasks[0].watchedKeys[u.key]
		switch {
		case s == nil || r == nil:
		case s.changed && s.entry == nil && len(uses) != 2: // RENAME moves the entry to its other key
			at.memory.TryAdd(-s.decodedBytes)
			s.decodedBytes = 0
		case watched: // The keyState carries the condition of WATCH, which reaches further back than a guard.
		case !s.changed && (r.Guard != 0 || r == assumedAbsentResult):
			delete(at.keyStates, u.key)
			at.txnBytes -= len(u.key) + opOverheadBytes
			at.addGuard(r.Guard, u.key)
		}
	}
}

func (at *attempt) addGuard(guard client.Guard, key string) {
	if guard == 0 {
		return
	}
	id := partitionOf(at.Client.Table(), key)
	switch g := at.absenceGuards[id]; {
	case g == nil:
		if at.absenceGuards == nil {
			at.absenceGuards = map[ring.PartitionID]*absenceGuards{}
		}
		at.absenceGuards[id], at.txnBytes = &absenceGuards{key, []client.Guard{guard}}, at.txnBytes+len(key)+opOverheadBytes
	case g.ids[len(g.ids)-1] != guard && !slices.Contains(g.ids, guard):
		g.ids = append(g.ids, guard)
	}
}

// guardConditions gives a keyState to the key that carries the guards of each partition, and returns the conditions of
// these keys.
func (at *attempt) guardConditions() map[string]client.Condition {
	conditions := make(map[string]client.Condition, len(at.absenceGuards))
	for _, g := range at.absenceGuards {
		conditions[g.key] = client.Condition{IfAbsent: true, Guards: g.ids}
		if at.keyStates[g.key] == nil {
			at.keyStates[g.key] = &keyState{}
		}
	}
	return conditions
}

// invalidateReads makes the next try read keys again. A key that carries guards stands for all their keys.
func (at *attempt) invalidateReads(keys []string) {
	l, failed := at.hints, map[client.Guard]bool{}
	for _, key := range keys {
		if g := at.absenceGuards[partitionOf(at.Client.Table(), key)]; g != nil && g.key == key {
			for _, id := range g.ids {
				failed[id] = true
			}
		} else if s := at.keyStates[key]; s != nil && len(l.undeclaredKeys) < bulkThreshold && !slices.ContainsFunc(l.undeclaredKeys, func(u keyAccess) bool { return u.key == key }) {
			l.undeclaredKeys = append(l.undeclaredKeys, keyAccess{key, command.ReadsMeta | s.access&noWriteRight}) // each later try reads and reserves it
		}
		delete(at.readCache, key)
	}
	if len(failed) > 0 {
		maps.DeleteFunc(at.readCache, func(_ string, r *client.OpResult) bool { return failed[r.Guard] })
	}
	l.maxWorkDuration = max(l.maxWorkDuration, time.Since(at.workBegan))
}

// reserveInOrder reads and reserves keys, one partition after the other. So two bulk tasks do not wait for each other.
func (at *attempt) reserveInOrder() error {
	// The commit takes longer than the reads that retryHints.maxWorkDuration has measured.
	options := append(at.hints.bulk.txnOptions(), client.ReserveLonger(at.reservation, 4*at.hints.maxWorkDuration+time.Second))
	for _, keys := range groupByPartition(at.Client.Table(), at.reservedKeys) {
		read := func() ([]client.OpResult, error) { return at.readAtomic(at.ctx, keys, options...) }
		if err := at.readAndCache(keys, read); err != nil {
			return err
		}
		at.holdsReservation = true
	}
	return nil
}
