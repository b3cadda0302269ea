package redis

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// reading is what a view has read. It lasts through the view's passes.
//
// A script finds the keys that it has not declared one after the other, and each would cost a request. So a pass guesses that
// they are absent. The view then reads them together, and makes another pass if one exists.
type reading struct {
	known       map[string]*client.OpResult
	reads       int  // moments at which the keys were read
	headOnly    bool // no command needs a value
	reservation client.Reservation
	reserved    []string

	undeclared []use
	guesses    int      // passes that may still guess
	guessed    []string // in this pass
}

const (
	readsBeforeGuesses = 2 // another pass costs about as much as these
	passesWithGuesses  = 4
)

// prefetch reads the keys that the tasks declare. It omits a key that is replaced before it is read. It returns the uses with
// which each pass begins.
func (v *view) prefetch(tasks []*task, lessons *lessons) ([]use, error) {
	var uses []use
	seen, opens, scripts := map[string]bool{}, false, false
	for _, t := range tasks {
		for key := range t.watched {
			uses = append(uses, use{key: key})
		}
		v.writes = v.writes || t.writes
		scripts = scripts || slices.ContainsFunc(t.steps, func(s step) bool { return s.script != nil })
		for _, u := range t.uses {
			opens = opens || u.access&command.Opens != 0
			if !seen[u.key] {
				seen[u.key], uses = true, append(uses, u)
			}
		}
	}
	v.headOnly = !opens && !scripts && len(lessons.used) == 0
	if scripts {
		v.guesses = passesWithGuesses
	}
	if len(seen) > v.keyLimit {
		if len(tasks) == 1 && tasks[0].steps[0].script != nil {
			return nil, nil // the script may use fewer keys than it declares, or catch the error
		}
		return nil, v.tooManyKeys()
	}
	var wanted []use
	for _, u := range uses {
		if u.access&command.Looks != 0 && u.key != emptyKey {
			wanted = append(wanted, u)
		}
	}
	for _, u := range lessons.used {
		if !seen[u.key] && len(wanted) < v.keyLimit {
			wanted = append(wanted, u)
		}
	}
	keys, err := v.reserve(wanted, lessons.contested)
	for _, key := range v.reserved {
		if !seen[key] { // the commit ends the reservation of each key that has a slot
			uses = append(uses, use{key, command.Looks})
		}
	}
	if err != nil {
		return nil, err
	}
	return uses, v.learn(keys)
}

// reserve reads those keys that other writers change all the time, and makes these writers wait for this view. The other keys of
// their partitions come in the same request. It returns the keys that it has not read.
func (v *view) reserve(uses []use, contested []string) (rest []string, err error) {
	var table *ring.Table
	var hot map[ring.PartitionID]bool
	if len(contested) > 0 || v.writes && !v.hot.empty() {
		table, hot = v.Client.Table(), map[ring.PartitionID]bool{}
		for _, u := range uses {
			if u.access&unwritable == 0 && (v.writes && v.hot.has(u.key) || slices.Contains(contested, u.key)) {
				hot[partitionOf(table, u.key)] = true
			}
		}
	}
	for _, u := range uses {
		if len(hot) > 0 && u.access&unwritable == 0 && hot[partitionOf(table, u.key)] {
			v.reserved = append(v.reserved, u.key)
		} else {
			rest = append(rest, u.key)
		}
	}
	if len(v.reserved) == 0 {
		return rest, nil
	}
	v.reservation = client.NewReservation()
	return rest, v.record(v.reserved, func() ([]client.OpResult, error) {
		return v.readAtomic(v.ctx, v.reserved, client.Reserve(v.reservation))
	})
}

// fetch gives each key a slot, and fills those that a command needs.
func (v *view) fetch(uses []use) error {
	var added, missing []string
	for _, u := range uses {
		s := v.slots[u.key]
		if s == nil {
			s = &slot{}
			v.slots[u.key], v.bytes, added = s, v.bytes+len(u.key)+opBytes, append(added, u.key)
		}
		if u.access&command.Looks != 0 && !s.fetched && !s.changed && u.key != emptyKey {
			s.fetched, missing = true, append(missing, u.key)
			if v.known[u.key] == nil {
				v.undeclared = append(v.undeclared, u)
			}
		}
	}
	var err error
	if v.operations() > v.keyLimit {
		err = v.tooManyKeys()
	} else if len(missing) > 0 {
		err = v.fill(missing)
	}
	if err != nil { // a script can catch a limit, and continue
		for _, key := range missing {
			*v.slots[key] = slot{}
		}
		for _, key := range added {
			delete(v.slots, key)
			v.bytes -= len(key) + opBytes
		}
	}
	return err
}

func (v *view) fill(keys []string) error {
	var unknown []string
	for _, key := range keys {
		if v.known[key] == nil {
			unknown = append(unknown, key)
		}
	}
	if v.guesses > 0 && len(v.undeclared) > readsBeforeGuesses {
		v.guessed = append(v.guessed, unknown...)
	} else if err := v.learn(unknown); err != nil {
		return err
	}
	for _, key := range keys {
		r := v.known[key]
		if r == nil || r.Err != nil {
			continue
		}
		value, s := resp.Text(r.Value.Value), v.slots[key]
		if err := v.take(command.MemoryOf(r.Attributes.ContentType, value)); err != nil {
			return err
		}
		var expiry command.Expiry
		if !r.Attributes.Expires.IsZero() {
			expiry = command.Expiry{At: r.Attributes.Expires.UnixMilli(), Left: max(r.TTL.Milliseconds(), 1)}
		}
		s.entry, s.version = command.Stored(key, r.Attributes.ContentType, value, expiry, &r.Attributes), r.Version
	}
	return nil
}

// checkGuesses reads the keys that the pass has guessed, and reports whether all are absent.
func (v *view) checkGuesses() (right bool, err error) {
	slices.Sort(v.guessed)
	keys := slices.Compact(v.guessed)
	v.guessed, v.guesses = nil, v.guesses-1
	if err := v.learn(keys); err != nil {
		return false, err
	}
	return !slices.ContainsFunc(keys, func(key string) bool { return v.known[key].Err == nil }), nil
}

// learn reads keys.
func (v *view) learn(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return v.record(keys, func() ([]client.OpResult, error) {
		if v.writes && len(keys) > 1 {
			return v.readApart(keys)
		}
		return v.readTogether(v.ctx, keys)
	})
}

// record runs a read, and keeps its results.
func (v *view) record(keys []string, read func() ([]client.OpResult, error)) error {
	v.reads++
	began := time.Now()
	results, err := read()
	v.waited += time.Since(began)
	if kverr.CodeOf(err) == kverr.ValueTooLarge {
		return &limitError{message: kverr.As(err).Message, ofView: true}
	}
	if err != nil {
		return ofRead(err)
	}
	for i := range results {
		if r := &results[i]; r.Err != nil && kverr.CodeOf(r.Err) != kverr.NotFound {
			return ofRead(r.Err)
		}
		v.known[keys[i]] = &results[i]
	}
	return nil
}

// readTogether returns the keys as they were at one moment.
func (v *view) readTogether(ctx context.Context, keys []string) ([]client.OpResult, error) {
	if len(keys) > 1 {
		return v.readAtomic(ctx, keys)
	}
	results := make([]client.OpResult, 1)
	if r := &results[0]; v.headOnly {
		r.Value, r.Err = v.Client.Head(ctx, resp.Bytes(keys[0]))
	} else {
		r.Value, r.Err = v.Client.Get(ctx, resp.Bytes(keys[0]))
	}
	return results, nil
}

// readApart reads each partition once, at a moment of its own. The commit confirms the keys anyway.
func (v *view) readApart(keys []string) ([]client.OpResult, error) {
	const concurrent = 64
	table, shares := v.Client.Table(), map[ring.PartitionID][]int{}
	for i, key := range keys {
		id := partitionOf(table, key)
		shares[id] = append(shares[id], i)
	}
	if len(shares) == 1 {
		return v.readAtomic(v.ctx, keys)
	}
	done, err := v.AwaitRead(v.ctx, len(keys))
	if err != nil {
		return nil, err
	}
	defer done()
	v.reads += len(shares) - 1
	results := make([]client.OpResult, len(keys))
	var bytes atomic.Int64
	group, ctx := errgroup.WithContext(v.ctx)
	group.SetLimit(concurrent)
	for id, places := range shares {
		group.Go(func() error {
			ops := make([]client.Op, len(places))
			for i, place := range places {
				ops[i] = client.Op{Kind: client.OpGet, Key: resp.Bytes(keys[place])}
			}
			began := time.Now()
			share, err := v.Client.Atomic(ctx, ops)
			if err != nil && time.Since(began) > v.config.commandTimeout/2 {
				v.silent.add(id)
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

func (s *Server) readAtomic(ctx context.Context, keys []string, options ...client.Option) ([]client.OpResult, error) {
	done, err := s.AwaitRead(ctx, len(keys))
	if err != nil {
		return nil, err
	}
	defer done()
	return s.Client.Atomic(ctx, getsOf(keys), options...)
}
