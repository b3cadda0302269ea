package redis

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/ring/client"
)

// PFCOUNT stores its result in the counter's header. It is still a read: it works for a token that may not write, on a
// full disk, and beside other writers. So the write is no part of the commit, and its failure changes no answer.

// cachePatience bounds the wait for that write. It covers a slow sync, but no failover.
const cachePatience = 250 * time.Millisecond

// noteCached keeps the entry in which a command has cached its result. If the attempt writes the key anyway, that costs nothing.
func (at *attempt) noteCached(u use, e *command.Entry) {
	if s := at.slots[u.key]; s.changed {
		s.entry = e
	} else if u.access&unwritable == 0 {
		at.cached = e
	}
}

// storeCached follows the commit of a task that has run alone. It leaves out scripts and MULTIs, because they may be read-only.
func (at *attempt) storeCached(t *task) {
	s := t.single()
	if at.cached == nil || s == nil || at.shared {
		return
	}
	key := s.uses[0].key
	op := (&slot{entry: at.cached, changed: true}).operation(key, &flushed{})
	ctx, cancel := context.WithTimeout(at.ctx, cachePatience)
	defer cancel()
	if _, err := at.Client.Put(ctx, op.Key, op.Value, append(op.Options, client.IfVersion(at.slots[key].version))...); err != nil {
		at.Log.Debug("a Redis command has not cached its result", "command", s.name, "error", err)
	}
}
