package redis

import (
	"container/list"
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring/client"
)

// waiters has the clients of this gateway that wait in a blocking command.
//
// An attempt that may have filled a key runs the commands of its waiters itself (serve.go). For the changes of other gateways and of
// REST, the gateway watches each key that has waiters, and then starts such an attempt. So a waiter causes no polling and no writes.
type waiters struct {
	server  *Server
	count   atomic.Int64
	changes atomic.Uint64 // that the watches have reported

	mu   sync.Mutex
	keys map[string]*awaited
}

// awaited is a key with its waiters. waiters.mu guards the fields that change.
type awaited struct {
	key        string
	queue      list.List // of *waiter, the oldest first
	endWithKey int       // waiters whose wait ends when the key is deleted
	changedAt  uint64    // waiters.changes at its last change
	emptySince time.Time
	due        chan struct{} // says that an attempt must look at the key
}

// waiter is one blocking command.
type waiter struct {
	*command.Wait
	spec    *command.Spec
	db      database
	caller  *core.Caller
	socket  *net.TCPConn
	outcome chan outcome // gets one value when an attempt has removed the waiter

	// Guarded by waiters.mu.
	places  map[*awaited]*list.Element
	claim   *attempt // that runs its command, or commits it
	missed  bool     // another attempt has passed it meanwhile
	leaving bool     // the client has stopped waiting meanwhile
}

// outcome is the end of a wait.
type outcome struct {
	served bool
	command.Result
	err error // of the commit
}

const (
	maxAwaitedKeys = 50_000
	// linger is how long a watch outlasts the last waiter. A worker waits again after each job.
	linger     = 10 * time.Second
	retryPause = 50 * time.Millisecond
)

// join queues a waiter. seen is changes from before the read that has found nothing.
func (ws *waiters) join(w *waiter, seen uint64) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.keys)+len(w.Keys) > maxAwaitedKeys {
		return limitf("the clients of a gateway may wait for at most %d keys: use more gateways", maxAwaitedKeys)
	}
	w.places, w.missed, w.leaving = make(map[*awaited]*list.Element, len(w.Keys)), false, false
	for _, name := range w.Keys {
		a := ws.await(w.db.nameOf(name))
		if w.places[a] != nil {
			continue
		}
		w.places[a] = a.queue.PushBack(w)
		if w.EndsWithKey {
			a.endWithKey++
		}
		if a.changedAt > seen {
			a.poke()
		}
	}
	ws.count.Add(1)
	return nil
}

func (ws *waiters) await(key string) *awaited {
	if a := ws.keys[key]; a != nil {
		return a
	}
	a := &awaited{key: strings.Clone(key), due: make(chan struct{}, 1)}
	ws.keys[a.key] = a
	ctx, cancel := context.WithCancel(ws.server.ctx)
	ws.server.background.Go(func() { ws.watch(ctx, a) })
	ws.server.background.Go(func() {
		defer cancel()
		ws.attend(ctx, a)
	})
	return a
}

func (a *awaited) poke() {
	select {
	case a.due <- struct{}{}:
	default:
	}
}

// watch reports each change of a key, and each moment from which the watch is complete.
func (ws *waiters) watch(ctx context.Context, a *awaited) {
	for pause := retryPause; ; pause = min(2*pause, time.Second) {
		for changes, err := range ws.server.Client.WatchBatches(ctx, client.OneKey(resp.Bytes(a.key)), client.WatchOptions{}) {
			if err != nil && ctx.Err() == nil && pause == retryPause {
				ws.server.Log.Warn("cannot watch a key for which Redis clients wait: the gateway tries again", "key", a.key, "error", err)
			}
			for _, change := range changes {
				if change.Kind != client.ChangePosition && change.Kind != client.ChangeStalled {
					ws.changed(a)
					pause = retryPause
					break
				}
			}
		}
		ws.changed(a) // without a watch, only a look finds a new element
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (ws *waiters) changed(a *awaited) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a.changedAt = ws.changes.Add(1)
	if a.queue.Len() > 0 {
		a.poke()
	}
}

// attend starts an attempt of a key whenever one is due. It returns when the key has had no waiters for a while.
func (ws *waiters) attend(ctx context.Context, a *awaited) {
	idle := time.NewTicker(linger)
	defer idle.Stop()
	var retry <-chan time.Time
	for due := a.due; ; {
		select {
		case <-due:
			if ws.any(a.key) && ws.server.perform([]*task{{uses: []use{{a.key, command.Looks | command.Opens}}, writes: true}}) != nil {
				a.poke()
				due, retry = nil, time.After(retryPause)
			}
		case <-retry:
			due = a.due
		case <-idle.C:
			if ws.forget(a) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func (ws *waiters) forget(a *awaited) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a.queue.Len() > 0 || time.Since(a.emptySince) < linger {
		return false
	}
	delete(ws.keys, a.key)
	return true
}

// any reports whether a key has waiters.
func (ws *waiters) any(key string) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.keys[key] != nil && ws.keys[key].queue.Len() > 0
}

// poke makes an attempt look at a key again.
func (ws *waiters) poke(key string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a := ws.keys[key]; a != nil {
		a.poke()
	}
}

// claim gives an attempt the next waiter of a key, or nil. The attempt must have claimed after, unless that is nil. With absent, claim
// returns only a waiter whose wait ends with the key.
func (ws *waiters) claim(at *attempt, key string, after *waiter, absent bool) *waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a := ws.keys[key]
	if a == nil || absent && a.endWithKey == 0 {
		return nil
	}
	e := a.queue.Front()
	if after != nil {
		e = after.places[a].Next()
	}
	for ; e != nil; e = e.Next() {
		switch w := e.Value.(*waiter); {
		case absent && !w.EndsWithKey, w.claim == at:
		case w.claim != nil:
			w.missed = true
		default:
			w.claim = at
			return w
		}
	}
	return nil
}

// release lets a claimed waiter continue to wait, in its place.
func (ws *waiters) release(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claim = nil
	if w.leaving {
		ws.remove(w)
		w.outcome <- outcome{}
		return
	}
	if w.missed {
		w.missed = false
		for a := range w.places {
			a.poke()
		}
	}
}

// end ends the wait of a claimed waiter.
func (ws *waiters) end(w *waiter, o outcome) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claim = nil
	ws.remove(w)
	w.outcome <- o
}

// leave ends a wait, and returns its outcome. If an attempt has claimed the waiter, that attempt decides.
func (ws *waiters) leave(w *waiter) outcome {
	ws.mu.Lock()
	w.leaving = true
	if w.claim == nil && w.places != nil {
		ws.remove(w)
		w.outcome <- outcome{}
	}
	ws.mu.Unlock()
	return <-w.outcome
}

func (ws *waiters) remove(w *waiter) {
	for a, e := range w.places {
		a.queue.Remove(e)
		if w.EndsWithKey {
			a.endWithKey--
		}
		if a.queue.Len() == 0 {
			a.emptySince = time.Now()
		}
	}
	w.places = nil
	ws.count.Add(-1)
}
