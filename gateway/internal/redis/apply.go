package redis

import (
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// This file runs one command on the keys of a view, within the limits of a transaction.

// operation is a command on keys whose rights are checked.
type operation struct {
	spec   *command.Spec
	args   []string
	db     database
	rights *access.Holder
	uses   []use
}

func (v *view) tookTooLong() error {
	return limitf("the commands took more than %v: send fewer at once, or ask for a smaller range", v.config.commandTimeout)
}

// apply runs a command on keys. With ready, it resumes a waiting one. After a *limitError, the command has changed nothing. After any
// other error, the view must end.
func (v *view) apply(o operation, ready *string) (result command.Result, err error) {
	if v.ctx.Err() != nil { // a long MULTI on large collections can take any time
		return result, v.outOfTime(v.tookTooLong())
	}
	if err := v.fetch(o.uses); err != nil {
		return result, err
	}
	for _, u := range o.uses {
		v.assumeStored(u)
	}
	var before []slot
	bytes, keys := v.bytes, keyspace{v, o.db, o.rights}
	if o.spec.Writes() {
		before = v.save(o.args, o.uses)
	}
	if ready == nil {
		result, err = o.spec.Run(v.env, keys, o.args)
	} else {
		result, err = o.spec.Resume(v.env, keys, o.args, *ready)
	}
	if err != nil {
		return result, v.ofTrees(err, o.uses)
	}
	if !o.spec.Writes() {
		return result, nil
	}
	if err = v.recount(o.uses); err == nil {
		return result, nil
	}
	for i, u := range o.uses {
		s := v.slots[u.key]
		if s.entry.Paged() || before[i].entry.Paged() {
			return command.Result{}, v.ofTrees(err, o.uses)
		}
		before[i].used = s.used // the refusal depends on the value too
		*s = before[i]
	}
	v.bytes = bytes
	return command.Result{}, err
}

// assumeStored prepares an entry that an earlier command of the view has created. The next command must see it as if it had
// been stored meanwhile: with the default TTL of its key, which PERSIST can remove.
func (v *view) assumeStored(u use) {
	e, table := v.slots[u.key].entry, v.Client.Table()
	if u.access&command.Looks == 0 || e == nil || e.Origin != nil || table == nil {
		return
	}
	if millis := int64(table.Settings.DefaultTTLs.MillisOf(resp.Bytes(u.key))); millis > 0 && e.Expiry.At == 0 {
		e.Expiry = command.Expiry{At: v.env.Now + millis, Left: millis, Relative: true}
	}
	if e.Expiry.At != 0 {
		e.Origin = &client.Attributes{ContentType: e.ContentType()}
	}
}

// save returns copies of the slots, to undo a command that exceeds a limit. It copies a collection only if that can happen.
func (v *view) save(args []string, uses []use) []slot {
	growth := 8 << 10 // the longest result of HINCRBYFLOAT, and the attributes' share
	for _, arg := range args {
		growth += len(arg) + resp.ArgumentBytes
	}
	saved, clones := make([]slot, len(uses)), map[*command.Entry]*command.Entry(nil)
	for i, u := range uses {
		saved[i] = *v.slots[u.key]
		e := saved[i].entry
		if e == nil || e.Paged() || u.access&command.Writes == 0 {
			continue
		}
		if size := e.Size() + growth; e.Type != command.String && len(uses) == 1 && size <= v.env.MaxValue &&
			v.bytes+size+attributeBytes(e) <= client.MaxAtomicBytes {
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
func (v *view) recount(uses []use) error {
	for _, u := range uses {
		s, bytes := v.slots[u.key], 0
		if s.changed && s.entry != nil {
			if u.key == emptyKey {
				return errEmptyKey
			}
			if size := s.entry.Size(); size > v.env.MaxValue && !s.entry.Paged() {
				return limitf("the %s would have %d bytes, and this gateway allows %d (--max-value-bytes)", s.entry.Type, size, v.env.MaxValue)
			}
			bytes = s.entry.Size() + attributeBytes(s.entry)
			if s.entry.Paged() {
				bytes += len(u.key) + 2*pageOpBytes // the anchor
			}
		}
		if s.changed && s.entry.Paged() && !s.anchored {
			s.anchored = true
			v.pageOps++
		}
		v.bytes, s.bytes = v.bytes+bytes-s.bytes, bytes
	}
	if v.operations() > v.keyLimit {
		return v.tooManyKeys()
	}
	if v.bytes > client.MaxAtomicBytes && v.operations() > 1 {
		return errTooManyBytes
	}
	return nil
}

// operations returns the size of the transaction that would commit the view. All messages together are one operation.
func (v *view) operations() int { return len(v.slots) + v.pageOps + min(len(v.messages), 1) }

// keyspace shows one database of a view to a command.
type keyspace struct {
	v      *view
	db     database
	rights *access.Holder
}

func (k keyspace) Get(key string) *command.Entry {
	s := k.v.slots[k.db.nameOf(key)]
	s.used = s.used || !s.changed
	return s.entry
}

func (k keyspace) Put(key string, e *command.Entry) {
	stored := k.db.nameOf(key)
	s := k.v.slots[stored]
	s.entry, s.changed = e, true
	if n := len(k.v.ready); (n == 0 || k.v.ready[n-1] != stored) && k.v.waiters.any(stored) {
		k.v.ready = append(k.v.ready, stored)
	}
}

func (k keyspace) StoreCursor(key, name string) (uint64, error) {
	cursor, err := k.v.cursors.store(k.v.ctx, memberCursor(k.db.nameOf(key), name), k.rights)
	return cursor, ofRead(err)
}

func (k keyspace) LoadCursor(key string, cursor uint64) (string, error) {
	return k.v.cursors.loadMember(k.v.ctx, cursor, k.db.nameOf(key), k.rights)
}
