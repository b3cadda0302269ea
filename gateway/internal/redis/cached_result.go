package redis

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/ring/client"
)

// PFCOUNT stores its result in the counter's header. It is still a read: it works for a token that may not write, on a
// full disk, and beside other writers. So the write is no part of the commit, and its failure changes no answer.

// cachedResultWriteTimeout bounds the wait for that write. It covers a slow sync, but no failover.
const cachedResultWriteTimeout = 250 * time.Millisecond

// recordCachedResult keeps the entry in which a command has cached its result. If the attempt writes the key anyway, that costs nothing.
func (at *attempt) recordCachedResult(u keyAccess, e *command.Entry) {
	if s := at.keyStates[u.key]; s.changed {
		s.entry = e
	} else if u.access&noWriteRight == 0 {
		at.cachedResult = e
	}
}

// storeCachedResult follows the commit of a task that has run alone. It leaves out scripts and MULTIs, because they may be read-only.
func (at *attempt) storeCachedResult(t *task) {
	s := t.singleKeyCommand()
	if at.cachedResult == nil || s == nil || at.hasManyTasks {
		return
	}
	key := s.keyAccesses[0].key
	op := (&keyState{entry: at.cachedResult, changed: true}).commitOp(key, &pageWrites{})
	ctx, cancel := context.WithTimeout(at.ctx, cachedResultWriteTimeout)
	defer cancel()
	if _, err := at.Client.Put(ctx, op.Key, op.Value, append(op.Options, client.IfVersion(at.keyStates[key].version))...); err != nil {
		at.Log.Debug("a Redis command has not cached its result", "command", s.name, "error", err)
	}
}
