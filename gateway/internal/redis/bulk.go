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
//   - The primaries guard the absent ones (client.Guarded). These keys get no slot, and no place in the transaction.
//   - From the second try on, it reserves its declared keys. So other writers of those wait only for the last pass and the commit.

// bulk is what the tries of a bulk task share.
type bulk struct {
	known   map[string]*client.OpResult // the absent keys of one guard share their result
	bytes   int                         // of known, without the values
	guarded bool                        // the cluster level allows guards
	tries   int
}

const (
	// bulkFrom is the number of keys and pages from which a task is a bulk task. Fewer need a small part of commandTimeout.
	bulkFrom = 2048
	// bulkTimeouts is the time of a bulk task, as a multiple of commandTimeout. Guards last longer than that.
	bulkTimeouts = 20
	// triesWithGuesses is passesWithGuesses for a bulk task. Without guesses, it would read each key alone.
	triesWithGuesses = 16
	// keysBeforeGuesses is more than the undeclared keys of an ordinary script of BullMQ.
	keysBeforeGuesses = 32
	// A node serves the requests of a gateway in order. So few and small reads keep other clients from waiting.
	bulkReadKeys = 1024
	bulkReads    = 4
	// absentBytes and presentBytes are the memory of a known key, without its name and value.
	absentBytes  = 64
	presentBytes = 512
)

var (
	errBulk        = errors.New("the task must run again as a bulk task")
	errNextTry     = errors.New("the bulk task has read further keys, and must run again")
	errBulkTimeout = kverr.New(kverr.Unavailable, "the command needs thousands of keys or pages, and has not ended in time: nothing was "+
		"written, so try again, or split it")
	guessAbsent = &client.OpResult{Err: client.ErrNotFound}
)

// settleBulk is settle for a bulk task.
func (s *Server) settleBulk(t *task, began time.Time) error {
	limit := s.newTimeLimit([]*task{t}, began.Add(bulkTimeouts*s.config.commandTimeout))
	defer limit.end()
	tasks, b := []*task{t}, &bulk{known: map[string]*client.OpResult{}, guarded: s.level() >= ring.GuardLevel}
	s.turns.prolong(keysToWrite(tasks))
	for l := (lessons{mostServed: maxServed, bulk: b}); ; b.tries++ {
		err := s.runAttempt(limit, tasks, &l)
		switch {
		case err != nil && limit.ctx.Err() != nil && !uncertain(err) && !isLimit(err):
			return errBulkTimeout
		case errors.Is(err, errConflict):
			s.metrics.repeats.Inc()
		case !errors.Is(err, errNextTry) && !errors.Is(err, errServeFewer) && !errors.Is(err, core.ErrNoRoom):
			return err
		}
		if time.Since(began) > s.config.commandTimeout && t.clientLeft() {
			return errClientLeft
		}
	}
}

// outgrown reports whether an attempt that has so many keys or pages must start again as a bulk task.
func (at *attempt) outgrown(count int) bool {
	return at.mayBeBulk && knob.Exceeds("redis.bulk-keys", count, bulkFrom)
}

// readGuesses ends a try of a bulk task that has guessed.
func (at *attempt) readGuesses() error {
	defer func() { // after an error, no later try may take a guess for a read
		for _, key := range at.guessed {
			if at.known[key] == guessAbsent {
				delete(at.known, key)
				at.lessons.bulk.bytes -= len(key) + absentBytes
			}
		}
	}()
	at.endReservation()
	at.holds = false
	at.memory.Try(-at.used())
	if err := at.take(at.lessons.bulk.bytes); err != nil {
		return err
	}
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(at.ctx)
	group.SetLimit(bulkReads)
	for _, keys := range byPartition(at.Client.Table(), at.guessed) {
		for some := range slices.Chunk(keys, bulkReadKeys) {
			group.Go(func() error { return at.readBulk(ctx, some, &mu) })
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	at.lessons.work = max(at.lessons.work, time.Since(at.workBegan))
	return errNextTry
}

// readBulk reads keys of one partition. mu guards the attempt.
func (at *attempt) readBulk(ctx context.Context, keys []string, mu *sync.Mutex) error {
	b := at.lessons.bulk
	results, err := at.readAtomic(ctx, keys, b.options()...)
	if half := len(keys) / 2; kverr.CodeOf(err) == kverr.ValueTooLarge && half > 0 {
		if err := at.readBulk(ctx, keys[:half], mu); err != nil {
			return err
		}
		return at.readBulk(ctx, keys[half:], mu)
	}
	if err != nil {
		return ofRead(err)
	}
	mu.Lock()
	defer mu.Unlock()
	var absent *client.OpResult
	bytes := 0
	for i, r := range results {
		switch {
		case r.Err == nil:
			b.known[keys[i]], b.bytes, bytes = new(r), b.bytes+presentBytes, bytes+presentBytes+len(r.Value.Value)
			continue
		case kverr.CodeOf(r.Err) != kverr.NotFound:
			return ofRead(r.Err)
		case absent == nil:
			absent = &client.OpResult{Err: r.Err, Guard: r.Guard}
		}
		b.known[keys[i]] = absent
	}
	return at.take(bytes)
}

// options returns the options of the task's transactions. b may be nil.
func (b *bulk) options() []client.Option {
	if b == nil || !b.guarded {
		return nil
	}
	return []client.Option{client.Guarded()}
}

// byPartition returns the keys of each partition, in the order of the partitions.
func byPartition(table *ring.Table, keys []string) (shares [][]string) {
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

// findInBulk reads the first few keys of a try that are not known. They may depend on keys that change all the time, so they must not
// end the try. It guesses that further keys are absent.
func (at *attempt) findInBulk(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	at.found += len(keys)
	if at.found <= keysBeforeGuesses || at.guesses <= 0 {
		return at.learn(keys)
	}
	bytes := 0
	for _, key := range keys {
		at.known[key], bytes = guessAbsent, bytes+len(key)+absentBytes
	}
	at.guessed, at.lessons.bulk.bytes = append(at.guessed, keys...), at.lessons.bulk.bytes+bytes
	return at.take(bytes)
}

// guards are those of one partition on which a pass depends.
type guards struct {
	key string // one of their keys, which carries the condition
	ids []client.Guard
}

// dropSlots follows a command of a bulk task. It removes the slots of the keys that are guarded, or guessed, and unchanged. It also
// returns the memory of the collections that the command has deleted.
func (at *attempt) dropSlots(uses []use) {
	for _, u := range uses {
		s, r := at.slots[u.key], at.known[u.key]
		_, watched := at.tasks[0].watched[u.key]
		switch {
		case s == nil || r == nil:
		case s.changed && s.entry == nil && len(uses) != 2: // RENAME moves the entry to its other key
			at.memory.Try(-s.decoded)
			s.decoded = 0
		case watched: // The slot carries the condition of WATCH, which reaches further back than a guard.
		case !s.changed && (r.Guard != 0 || r == guessAbsent):
			delete(at.slots, u.key)
			at.bytes -= len(u.key) + opBytes
			at.dependOn(r.Guard, u.key)
		}
	}
}

func (at *attempt) dependOn(guard client.Guard, key string) {
	if guard == 0 {
		return
	}
	id := partitionOf(at.Client.Table(), key)
	switch g := at.guards[id]; {
	case g == nil:
		if at.guards == nil {
			at.guards = map[ring.PartitionID]*guards{}
		}
		at.guards[id], at.bytes = &guards{key, []client.Guard{guard}}, at.bytes+len(key)+opBytes
	case g.ids[len(g.ids)-1] != guard && !slices.Contains(g.ids, guard):
		g.ids = append(g.ids, guard)
	}
}

// guardConditions gives a slot to the key that carries the guards of each partition, and returns the conditions of these keys.
func (at *attempt) guardConditions() map[string]client.Condition {
	conditions := make(map[string]client.Condition, len(at.guards))
	for _, g := range at.guards {
		conditions[g.key] = client.Condition{IfAbsent: true, Guards: g.ids}
		if at.slots[g.key] == nil {
			at.slots[g.key] = &slot{}
		}
	}
	return conditions
}

// forget makes the next try read keys again. A key that carries guards stands for all their keys.
func (at *attempt) forget(keys []string) {
	l, failed := at.lessons, map[client.Guard]bool{}
	for _, key := range keys {
		if g := at.guards[partitionOf(at.Client.Table(), key)]; g != nil && g.key == key {
			for _, id := range g.ids {
				failed[id] = true
			}
		} else if s := at.slots[key]; s != nil && len(l.used) < bulkFrom && !slices.ContainsFunc(l.used, func(u use) bool { return u.key == key }) {
			l.used = append(l.used, use{key, command.Looks | s.access&unwritable}) // each later try reads and reserves it
		}
		delete(at.known, key)
	}
	if len(failed) > 0 {
		maps.DeleteFunc(at.known, func(_ string, r *client.OpResult) bool { return failed[r.Guard] })
	}
	l.work = max(l.work, time.Since(at.workBegan))
}

// reserveInOrder reads and reserves keys, one partition after the other. So two bulk tasks do not wait for each other.
func (at *attempt) reserveInOrder() error {
	// The commit takes longer than the reads that lessons.work has measured.
	options := append(at.lessons.bulk.options(), client.ReserveLonger(at.reservation, 4*at.lessons.work+time.Second))
	for _, keys := range byPartition(at.Client.Table(), at.reserved) {
		read := func() ([]client.OpResult, error) { return at.readAtomic(at.ctx, keys, options...) }
		if err := at.record(keys, read); err != nil {
			return err
		}
		at.holds = true
	}
	return nil
}
