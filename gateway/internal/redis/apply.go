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
	spec        *command.Spec
	args        []string
	db          layout.Database
	rights      *access.Holder
	keyAccesses []keyAccess
}

func (at *attempt) timeLimitError() error {
	return limitErrorf("the commands took more than %v: send fewer at once, or ask for a smaller range", at.timeout())
}

func (at *attempt) timeout() time.Duration {
	if at.hints.bulk != nil {
		return bulkTimeoutFactor * at.config.commandTimeout
	}
	return at.config.commandTimeout
}

func (at *attempt) tooManyKeys() error { return tooManyKeys(at.keyLimit) }

// applyCommand runs a command on keys. With ready, it resumes a waiting one. After a *limitError, the command has changed nothing. After any
// other error, the attempt must end.
func (at *attempt) applyCommand(o operation, ready *string) (result command.Result, err error) {
	if at.ctx.Err() != nil { // a long MULTI on large collections can take any time
		return result, at.deadlineError(at.timeLimitError())
	}
	// The nodes would refuse only a change. But a worker that polls an empty queue must learn of a switch too.
	if f := at.Client.Fence(); f.Closed() && o.spec.Writes() {
		return result, kverr.New(kverr.ReadOnly, f.Reason())
	}
	if err := at.fetchKeys(o.keyAccesses); err != nil {
		return result, err
	}
	if at.hints.bulk != nil {
		defer at.dropGuardedKeys(o.keyAccesses)
	}
	for _, u := range o.keyAccesses {
		at.applyDefaultTTL(u)
	}
	const commandSteps = 16
	if err := at.chargeCPU(commandSteps); err != nil {
		return result, err
	}
	var before []keyState
	bytes, keys := at.txnBytes, keyspace{at, o.db, o.rights}
	if o.spec.Writes() {
		before = at.snapshotKeys(o.args, o.keyAccesses)
	}
	if ready == nil {
		at.countLookups(&o)
		result, err = o.spec.Run(at.env, keys, o.args)
	} else {
		result, err = o.spec.Resume(at.env, keys, o.args, *ready)
	}
	if err != nil {
		return result, at.translateTreeError(err, o.keyAccesses)
	}
	if result.Cached != nil {
		at.recordCachedResult(o.keyAccesses[0], result.Cached)
	}
	if !o.spec.Writes() {
		return result, nil
	}
	if err = at.checkWriteLimits(o.keyAccesses); err == nil {
		return result, nil
	}
	for i, u := range o.keyAccesses {
		s := at.keyStates[u.key]
		if s.entry.Paged() || before[i].entry.Paged() {
			return command.Result{}, at.translateTreeError(err, o.keyAccesses)
		}
		before[i].inReadSet = s.inReadSet // the refusal depends on the value too
		*s = before[i]
	}
	at.txnBytes = bytes
	return command.Result{}, err
}

// applyDefaultTTL prepares an entry that an earlier command of the attempt has created. The next command must see it as if it had
// been stored meanwhile: with the default TTL of its key, which PERSIST can remove.
func (at *attempt) applyDefaultTTL(u keyAccess) {
	e, table := at.keyStates[u.key].entry, at.Client.Table()
	if u.access&command.ReadsMeta == 0 || e == nil || e.StoredAttributes != nil || table == nil {
		return
	}
	if millis := int64(table.Settings.DefaultTTLs.MillisOf(resp.Bytes(u.key))); millis > 0 && e.Expiry.AtMillis == 0 {
		e.Expiry = command.Expiry{AtMillis: at.env.NowMillis + millis, RemainingMillis: millis, Relative: true}
	}
	if e.Expiry.AtMillis != 0 {
		e.StoredAttributes = &client.Attributes{ContentType: e.ContentType()}
	}
}

// snapshotKeys returns copies of the key states, to undo a command that exceeds a limit. It copies a collection only
// if that can happen.
func (at *attempt) snapshotKeys(args []string, uses []keyAccess) []keyState {
	growth := argsBytes(args) + 8<<10 // includes the longest result of HINCRBYFLOAT, and the attributes' share
	saved, clones := make([]keyState, len(uses)), map[*command.Entry]*command.Entry(nil)
	for i, u := range uses {
		saved[i] = *at.keyStates[u.key]
		e := saved[i].entry
		if e == nil || e.Paged() || u.access&command.Writes == 0 {
			continue
		}
		if size := e.Size() + growth; e.Type != command.String && len(uses) == 1 && size <= at.env.MaxValueBytes &&
			at.txnBytes+size+attributeBytes(e) <= client.MaxAtomicBytes {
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

// opOverheadBytes is what a key adds to a transaction besides its name and value: a header, a condition and an expiry.
const opOverheadBytes = 128

// checkWriteLimits checks the limits after a command has changed keys.
func (at *attempt) checkWriteLimits(uses []keyAccess) error {
	for _, u := range uses {
		s, bytes := at.keyStates[u.key], 0
		if s.changed && s.entry != nil {
			if u.key == layout.EmptyKey {
				return errEmptyKey
			}
			if size := s.entry.Size(); size > at.env.MaxValueBytes && !s.entry.Paged() {
				return limitErrorf("the %s would have %d bytes, and this gateway allows %d (--max-value-bytes)", s.entry.Type, size, at.env.MaxValueBytes)
			}
			bytes = s.entry.Size() + attributeBytes(s.entry)
			if s.entry.Paged() {
				bytes += len(u.key) + 2*pageOpOverheadBytes // the anchor
			}
		}
		if s.changed && s.entry.Paged() && !s.anchorCounted {
			s.anchorCounted = true
			at.pageOps++
		}
		at.txnBytes, s.txnBytes = at.txnBytes+bytes-s.txnBytes, bytes
	}
	if at.opCount() > at.keyLimit {
		return at.tooManyKeys()
	}
	if at.txnBytes > client.MaxAtomicBytes && at.opCount() > 1 {
		return errTooManyBytes
	}
	return at.chargeWriteBytes(0)
}

// opCount returns the size of the transaction that would commit the attempt. All messages together are one operation.
func (at *attempt) opCount() int {
	return len(at.keyStates) + len(at.absenceGuards) + at.pageOps + min(len(at.messages), 1)
}

// keyspace shows one database of an attempt to a command.
type keyspace struct {
	at     *attempt
	db     layout.Database
	rights *access.Holder
}

func (k keyspace) Get(key string) *command.Entry {
	s := k.at.keyStates[k.db.StoredKey(key)]
	s.inReadSet = s.inReadSet || !s.changed
	return s.entry
}

func (k keyspace) Put(key string, e *command.Entry) {
	stored := k.db.StoredKey(key)
	s := k.at.keyStates[stored]
	if e == nil && s.entry == nil && s.fetched && !s.changed { // the key stays absent, so WATCH must see no delete
		s.inReadSet = true
		return
	}
	s.entry, s.changed = e, true
	if n := len(k.at.readyKeys); (n == 0 || k.at.readyKeys[n-1] != stored) && k.at.waiters.HasWaiters(stored) {
		k.at.readyKeys = append(k.at.readyKeys, stored)
	}
}

func (k keyspace) StoreCursor(key, name string) (uint64, error) {
	k.at.releaseCPU()
	cursor, err := k.at.cursors.store(k.at.ctx, memberCursor(k.db.StoredKey(key), name), k.rights)
	return cursor, asReadError(err)
}

func (k keyspace) LoadCursor(key string, cursor uint64) (string, error) {
	k.at.releaseCPU()
	return k.at.cursors.loadMember(k.at.ctx, cursor, k.db.StoredKey(key), k.rights)
}
