package redis

import (
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// This file runs one command on the keys of an attempt, within the limits of a transaction.

// operation is a command on keys whose rights are checked.
type operation struct {
	spec   *command.Spec
	args   []string
	db     layout.Database
	rights *access.Holder
	uses   []use
}

func (at *attempt) tookTooLong() error {
	return limitf("the commands took more than %v: send fewer at once, or ask for a smaller range", at.timeout())
}

func (at *attempt) timeout() time.Duration {
	if at.lessons.bulk != nil {
		return bulkTimeouts * at.config.commandTimeout
	}
	return at.config.commandTimeout
}

func (at *attempt) tooManyKeys() error { return tooManyKeys(at.keyLimit) }

// apply runs a command on keys. With ready, it resumes a waiting one. After a *limitError, the command has changed nothing. After any
// other error, the attempt must end.
func (at *attempt) apply(o operation, ready *string) (result command.Result, err error) {
	if at.ctx.Err() != nil { // a long MULTI on large collections can take any time
		return result, at.outOfTime(at.tookTooLong())
	}
	// The nodes would refuse only a change. But a worker that polls an empty queue must learn of a switch too.
	if f := at.Client.Fence(); f.Closed() && o.spec.Writes() {
		return result, kverr.New(kverr.ReadOnly, f.Reason())
	}
	if err := at.fetch(o.uses); err != nil {
		return result, err
	}
	if at.lessons.bulk != nil {
		defer at.dropSlots(o.uses)
	}
	for _, u := range o.uses {
		at.assumeStored(u)
	}
	const commandSteps = 16
	if err := at.compute(commandSteps); err != nil {
		return result, err
	}
	var before []slot
	bytes, keys := at.bytes, keyspace{at, o.db, o.rights}
	if o.spec.Writes() {
		before = at.save(o.args, o.uses)
	}
	if ready == nil {
		at.countLookups(&o)
		result, err = o.spec.Run(at.env, keys, o.args)
	} else {
		result, err = o.spec.Resume(at.env, keys, o.args, *ready)
	}
	if err != nil {
		return result, at.ofTrees(err, o.uses)
	}
	if result.Cached != nil {
		at.noteCached(o.uses[0], result.Cached)
	}
	if !o.spec.Writes() {
		return result, nil
	}
	if err = at.recount(o.uses); err == nil {
		return result, nil
	}
	for i, u := range o.uses {
		s := at.slots[u.key]
		if s.entry.Paged() || before[i].entry.Paged() {
			return command.Result{}, at.ofTrees(err, o.uses)
		}
		before[i].used = s.used // the refusal depends on the value too
		*s = before[i]
	}
	at.bytes = bytes
	return command.Result{}, err
}

// assumeStored prepares an entry that an earlier command of the attempt has created. The next command must see it as if it had
// been stored meanwhile: with the default TTL of its key, which PERSIST can remove.
func (at *attempt) assumeStored(u use) {
	e, table := at.slots[u.key].entry, at.Client.Table()
	if u.access&command.Looks == 0 || e == nil || e.Origin != nil || table == nil {
		return
	}
	if millis := int64(table.Settings.DefaultTTLs.MillisOf(resp.Bytes(u.key))); millis > 0 && e.Expiry.At == 0 {
		e.Expiry = command.Expiry{At: at.env.Now + millis, Left: millis, Relative: true}
	}
	if e.Expiry.At != 0 {
		e.Origin = &client.Attributes{ContentType: e.ContentType()}
	}
}

// save returns copies of the slots, to undo a command that exceeds a limit. It copies a collection only if that can happen.
func (at *attempt) save(args []string, uses []use) []slot {
	growth := sizeOf(args) + 8<<10 // with the longest result of HINCRBYFLOAT, and the attributes' share
	saved, clones := make([]slot, len(uses)), map[*command.Entry]*command.Entry(nil)
	for i, u := range uses {
		saved[i] = *at.slots[u.key]
		e := saved[i].entry
		if e == nil || e.Paged() || u.access&command.Writes == 0 {
			continue
		}
		if size := e.Size() + growth; e.Type != command.String && len(uses) == 1 && size <= at.env.MaxValue &&
			at.bytes+size+attributeBytes(e) <= client.MaxAtomicBytes {
			continue
		}
		if clones == nil {
			clones = map[*command.Entry]*command.Entry{}
		}
		if clones[e] == nil {
			clones[e] = e.Clone()
		}
		saved[i].entry = clones[e]
	}
	return saved
}

// opBytes is what a key adds to a transaction besides its name and value: a header, a condition and an expiry.
const opBytes = 128

// recount checks the limits after a command has changed keys.
func (at *attempt) recount(uses []use) error {
	for _, u := range uses {
		s, bytes := at.slots[u.key], 0
		if s.changed && s.entry != nil {
			if u.key == layout.EmptyKey {
				return errEmptyKey
			}
			if size := s.entry.Size(); size > at.env.MaxValue && !s.entry.Paged() {
				return limitf("the %s would have %d bytes, and this gateway allows %d (--max-value-bytes)", s.entry.Type, size, at.env.MaxValue)
			}
			bytes = s.entry.Size() + attributeBytes(s.entry)
			if s.entry.Paged() {
				bytes += len(u.key) + 2*pageOpBytes // the anchor
			}
		}
		if s.changed && s.entry.Paged() && !s.anchored {
			s.anchored = true
			at.pageOps++
		}
		at.bytes, s.bytes = at.bytes+bytes-s.bytes, bytes
	}
	if at.operations() > at.keyLimit {
		return at.tooManyKeys()
	}
	if at.bytes > client.MaxAtomicBytes && at.operations() > 1 {
		return errTooManyBytes
	}
	return at.room(0)
}

// operations returns the size of the transaction that would commit the attempt. All messages together are one operation.
func (at *attempt) operations() int {
	return len(at.slots) + len(at.guards) + at.pageOps + min(len(at.messages), 1)
}

// keyspace shows one database of an attempt to a command.
type keyspace struct {
	at     *attempt
	db     layout.Database
	rights *access.Holder
}

func (k keyspace) Get(key string) *command.Entry {
	s := k.at.slots[k.db.NameOf(key)]
	s.used = s.used || !s.changed
	return s.entry
}

func (k keyspace) Put(key string, e *command.Entry) {
	stored := k.db.NameOf(key)
	s := k.at.slots[stored]
	if e == nil && s.entry == nil && s.fetched && !s.changed { // the key stays absent, so WATCH must see no delete
		s.used = true
		return
	}
	s.entry, s.changed = e, true
	if n := len(k.at.ready); (n == 0 || k.at.ready[n-1] != stored) && k.at.waiters.Any(stored) {
		k.at.ready = append(k.at.ready, stored)
	}
}

func (k keyspace) StoreCursor(key, name string) (uint64, error) {
	k.at.rest()
	cursor, err := k.at.cursors.store(k.at.ctx, memberCursor(k.db.NameOf(key), name), k.rights)
	return cursor, ofRead(err)
}

func (k keyspace) LoadCursor(key string, cursor uint64) (string, error) {
	k.at.rest()
	return k.at.cursors.loadMember(k.at.ctx, cursor, k.db.NameOf(key), k.rights)
}
