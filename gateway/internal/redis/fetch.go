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

// reading is what an attempt has read. It lasts through the attempt's passes.
//
// A script finds the keys that it has not declared one after the other, and each would cost a request. So a pass guesses that
// they are absent. The attempt then reads them together, and makes another pass if one exists.
type reading struct {
	known       map[string]*client.OpResult
	reads       int  // moments at which the keys were read
	headOnly    bool // no command needs a value
	reservation client.Reservation
	reserved    []string
	holds       bool      // the reservation was made, and no commit has ended it
	workBegan   time.Time // after the wait for a reservation

	undeclared []use
	guesses    int      // passes that may still guess
	guessed    []string // in this pass
	found      int      // keys that a try of a bulk task did not know
}

const (
	readsBeforeGuesses = 2 // another pass costs about as much as these
	passesWithGuesses  = 4
)

// prefetch reads the keys that the tasks declare. It omits a key that is replaced before it is read. It returns the uses with
// which each pass begins.
func (at *attempt) prefetch(tasks []*task, lessons *lessons) ([]use, error) {
	var uses []use
	seen, opens, scripts := map[string]bool{}, false, false
	for _, t := range tasks {
		for key := range t.watched {
			uses = append(uses, use{key: key})
		}
		at.writes = at.writes || t.writes
		scripts = scripts || slices.ContainsFunc(t.steps, func(s step) bool { return s.script != nil })
		for _, u := range t.uses {
			opens = opens || u.access&command.Opens != 0
			if !seen[u.key] {
				seen[u.key], uses = true, append(uses, u)
			}
		}
	}
	at.headOnly = !opens && !scripts && len(lessons.used) == 0
	if scripts {
		at.guesses = passesWithGuesses
	}
	if b := lessons.bulk; b != nil && scripts {
		at.guesses = triesWithGuesses - b.tries
	}
	if len(seen) > at.maxKeys() {
		if len(tasks) == 1 && tasks[0].steps[0].script != nil {
			return nil, nil // the script may use fewer keys than it declares, or catch the error
		}
		return nil, tooManyKeys(at.maxKeys())
	}
	var wanted []use
	for _, u := range uses {
		if u.access&command.Looks != 0 && u.key != layout.EmptyKey {
			wanted = append(wanted, u)
		}
	}
	for _, u := range lessons.used {
		if !seen[u.key] && len(wanted) < at.maxKeys() {
			wanted = append(wanted, u)
		}
	}
	keys, err := at.reserve(wanted)
	for _, key := range at.reserved {
		if !seen[key] { // the commit ends the reservation of each key that has a slot
			uses = append(uses, use{key, command.Looks})
		}
	}
	if err != nil {
		return nil, err
	}
	at.workBegan = time.Now()
	pages, err := at.pagesWith(keys)
	if err != nil {
		return nil, err
	}
	return uses, at.learn(append(keys, pages...))
}

// fetch gives each key a slot, and fills those that a command needs.
func (at *attempt) fetch(uses []use) error {
	var added, missing []string
	for _, u := range uses {
		s := at.slots[u.key]
		if s == nil {
			s = &slot{access: u.access}
			at.slots[u.key], at.bytes, added = s, at.bytes+len(u.key)+opBytes, append(added, u.key)
		}
		if u.access&command.Looks != 0 && !s.fetched && !s.changed && u.key != layout.EmptyKey {
			s.fetched, missing = true, append(missing, u.key)
			if at.known[u.key] == nil && at.lessons.bulk == nil {
				at.undeclared = append(at.undeclared, u)
			}
		}
	}
	var err error
	switch {
	case at.outgrown(len(at.undeclared) + len(at.lessons.used)), at.mayBeBulk && at.operations() > at.keyLimit:
		err = errBulk
	case at.operations() > at.keyLimit:
		err = at.tooManyKeys()
	case len(missing) > 0:
		err = at.fill(missing)
	}
	if err != nil { // a script can catch a limit, and continue
		for _, key := range missing {
			*at.slots[key] = slot{}
		}
		for _, key := range added {
			delete(at.slots, key)
			at.bytes -= len(key) + opBytes
		}
	}
	return err
}

func (at *attempt) fill(keys []string) error {
	var unknown []string
	for _, key := range keys {
		if at.known[key] == nil {
			unknown = append(unknown, key)
		}
	}
	var err error
	switch {
	case at.lessons.bulk != nil:
		err = at.findInBulk(unknown)
	case at.guesses > 0 && len(at.undeclared) > readsBeforeGuesses:
		at.guessed = append(at.guessed, unknown...)
	default:
		err = at.learn(unknown)
	}
	if err != nil {
		return err
	}
	for _, key := range keys {
		r := at.known[key]
		if r == nil || r.Err != nil {
			continue
		}
		value, s := resp.Text(r.Value.Value), at.slots[key]
		memory := command.MemoryOf(r.Attributes.ContentType, value)
		if err := at.take(memory); err != nil {
			return err
		}
		s.decoded = memory - len(value)
		at.steps += s.decoded / bytesPerStep
		var expiry command.Expiry
		if !r.Attributes.Expires.IsZero() {
			expiry = command.Expiry{At: r.Attributes.Expires.UnixMilli(), Left: max(r.TTL.Milliseconds(), 1)}
		}
		s.entry, s.version = command.Stored(key, r.Attributes.ContentType, value, expiry, &r.Attributes), r.Version
	}
	return nil
}

// checkGuesses reads the keys that the pass has guessed, and reports whether all are absent.
func (at *attempt) checkGuesses() (right bool, err error) {
	slices.Sort(at.guessed)
	keys := slices.Compact(at.guessed)
	at.guessed, at.guesses = nil, at.guesses-1
	if err := at.learn(keys); err != nil {
		return false, err
	}
	return !slices.ContainsFunc(keys, func(key string) bool { return at.known[key].Err == nil }), nil
}

// learn reads keys.
func (at *attempt) learn(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return at.record(keys, func() ([]client.OpResult, error) {
		if at.writes && !at.lessons.onlyReads && len(keys) > 1 {
			return at.readApart(keys)
		}
		return at.readTogether(at.ctx, keys)
	})
}

// record runs a read, and keeps its results.
func (at *attempt) record(keys []string, read func() ([]client.OpResult, error)) error {
	at.rest()
	at.reads++
	began := time.Now()
	results, err := read()
	at.waited += time.Since(began)
	if kverr.CodeOf(err) == kverr.ValueTooLarge {
		return &limitError{message: kverr.As(err).Message, ofAttempt: true}
	}
	if err != nil {
		return ofRead(err)
	}
	for i := range results {
		if r := &results[i]; r.Err != nil && kverr.CodeOf(r.Err) != kverr.NotFound {
			return ofRead(r.Err)
		}
		at.known[keys[i]] = &results[i]
	}
	return nil
}

// readTogether returns the keys as they were at one moment.
func (at *attempt) readTogether(ctx context.Context, keys []string) ([]client.OpResult, error) {
	if len(keys) > 1 {
		return at.readAtomic(ctx, keys)
	}
	return at.readCounted(ctx, func(ctx context.Context) ([]client.OpResult, error) {
		results := make([]client.OpResult, 1)
		if r := &results[0]; at.headOnly {
			r.Value, r.Err = at.Client.Head(ctx, resp.Bytes(keys[0]))
		} else {
			r.Value, r.Err = at.Client.Get(ctx, resp.Bytes(keys[0]))
		}
		return results, nil
	})
}

// readApart reads each partition once, at a moment of its own. The commit confirms the keys anyway.
func (at *attempt) readApart(keys []string) ([]client.OpResult, error) {
	table, shares := at.Client.Table(), map[ring.PartitionID][]int{}
	for i, key := range keys {
		id := partitionOf(table, key)
		shares[id] = append(shares[id], i)
	}
	if len(shares) == 1 {
		return at.readAtomic(at.ctx, keys)
	}
	at.reads += len(shares) - 1
	return at.readCounted(at.ctx, func(ctx context.Context) ([]client.OpResult, error) {
		return at.readShares(ctx, keys, shares)
	})
}

// readShares reads keys. shares has their places, by partition.
func (at *attempt) readShares(ctx context.Context, keys []string, shares map[ring.PartitionID][]int) ([]client.OpResult, error) {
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
				at.silent.add(id)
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

func getsOf(keys []string) []client.Op {
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.Op{Kind: client.OpGet, Key: resp.Bytes(key)}
	}
	return ops
}

func (at *attempt) readAtomic(ctx context.Context, keys []string, options ...client.Option) ([]client.OpResult, error) {
	return at.readCounted(ctx, func(ctx context.Context) ([]client.OpResult, error) {
		return at.Client.Atomic(ctx, getsOf(keys), options...)
	})
}

// readCounted charges the values of a read while they arrive. The attempt keeps that memory for their use.
func (at *attempt) readCounted(
	ctx context.Context, read func(context.Context) ([]client.OpResult, error),
) ([]client.OpResult, error) {
	return core.TryRead(ctx, at.memory, func(ctx context.Context) ([]client.OpResult, int, error) {
		results, err := read(ctx)
		return results, 0, err
	})
}
