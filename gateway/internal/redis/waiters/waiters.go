// Package waiters has the clients of a gateway that wait in a blocking command.
//
// An attempt that may have filled a key claims the key's waiters, and runs their commands itself. For the changes of other gateways and
// of REST, the Set watches each key that has waiters, and then asks for such an attempt. So a waiter causes no polling and no writes.
package waiters

import (
	"container/list"
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Cluster has the only call that a Set makes. *core.Client implements it.
type Cluster interface {
	WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error]
}

// Set has the waiters of each key. C describes a waiter's command, and the Set never looks at it. A Set is safe for concurrent use.
type Set[C any] struct {
	ctx     context.Context
	cluster Cluster
	serve   func(key string) error
	log     *slog.Logger
	running sync.WaitGroup
	count   atomic.Int64
	changes atomic.Uint64 // that the watches have reported

	mu   sync.Mutex
	keys map[string]*awaited
}

// awaited is a key with its waiters. Set.mu guards the fields that change.
type awaited struct {
	key        string
	queue      list.List // of *Waiter, the oldest first
	endWithKey int       // waiters whose wait ends when the key is deleted
	changedAt  uint64    // Set.changes at its last change
	emptySince time.Time
	due        chan struct{} // says that an attempt must look at the key
}

// Waiter is one blocking command.
type Waiter[C any] struct {
	Command     C
	keys        []string
	endsWithKey bool
	outcome     chan Outcome

	// Guarded by Set.mu.
	places  map[*awaited]*list.Element
	claim   any  // the attempt that runs its command, or commits it
	missed  bool // another attempt has passed it meanwhile
	leaving bool // the client has stopped waiting meanwhile
}

// NewWaiter returns a waiter for changes of stored keys. With endsWithKey, the deletion of a key ends the wait too.
func NewWaiter[C any](c C, keys []string, endsWithKey bool) *Waiter[C] {
	return &Waiter[C]{Command: c, keys: keys, endsWithKey: endsWithKey, outcome: make(chan Outcome, 1)}
}

// Done returns a channel that gets one value when an attempt has ended the wait.
func (w *Waiter[C]) Done() <-chan Outcome { return w.outcome }

// Outcome is the end of a wait.
type Outcome struct {
	Served bool
	command.Result
	Err error // of the commit
}

const (
	maxAwaitedKeys = 50_000
	// linger is how long a watch outlasts the last waiter. A worker waits again after each job.
	linger     = 10 * time.Second
	retryPause = 50 * time.Millisecond
)

// New returns an empty Set, whose goroutines end with ctx. When a key with waiters may have changed, the Set calls serve. That function
// must run an attempt that claims the key's waiters. If it fails, the Set calls it again after a pause.
func New[C any](ctx context.Context, cluster Cluster, serve func(key string) error, log *slog.Logger) *Set[C] {
	return &Set[C]{ctx: ctx, cluster: cluster, serve: serve, log: log, keys: map[string]*awaited{}}
}

// Close waits for the goroutines of the Set. Its context must have ended.
func (ws *Set[C]) Close() { ws.running.Wait() }

// Len returns the number of waiters.
func (ws *Set[C]) Len() int64 { return ws.count.Load() }

// Leaving returns how many waiters of a key have called Leave, and still wait for the outcome of an attempt.
func (ws *Set[C]) Leaving(key string) (n int) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a := ws.keys[key]; a != nil {
		for e := a.queue.Front(); e != nil; e = e.Next() {
			if e.Value.(*Waiter[C]).leaving {
				n++
			}
		}
	}
	return n
}

// Changes returns the number of changes that the watches have reported.
func (ws *Set[C]) Changes() uint64 { return ws.changes.Load() }

// Join queues a waiter. seen is the result of Changes from before the read that has found nothing. If the Set has too many keys, Join
// fails with kverr.ValueTooLarge.
func (ws *Set[C]) Join(w *Waiter[C], seen uint64) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.keys)+len(w.keys) > maxAwaitedKeys {
		return kverr.Newf(kverr.ValueTooLarge, "the clients of a gateway may wait for at most %d keys: use more gateways", maxAwaitedKeys)
	}
	ws.count.Add(1) // Any reads the count without the lock, so it must rise before a poke starts an attempt.
	w.places, w.missed, w.leaving = make(map[*awaited]*list.Element, len(w.keys)), false, false
	for _, key := range w.keys {
		a := ws.await(key)
		if w.places[a] != nil {
			continue
		}
		w.places[a] = a.queue.PushBack(w)
		if w.endsWithKey {
			a.endWithKey++
		}
		if a.changedAt > seen {
			a.poke()
		}
	}
	return nil
}

func (ws *Set[C]) await(key string) *awaited {
	if a := ws.keys[key]; a != nil {
		return a
	}
	a := &awaited{key: strings.Clone(key), due: make(chan struct{}, 1)}
	ws.keys[a.key] = a
	ctx, cancel := context.WithCancel(ws.ctx)
	ws.running.Go(func() { ws.watch(ctx, a) })
	ws.running.Go(func() {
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
func (ws *Set[C]) watch(ctx context.Context, a *awaited) {
	for pause := retryPause; ; pause = min(2*pause, time.Second) {
		for changes, err := range ws.cluster.WatchBatches(ctx, client.OneKey([]byte(a.key)), client.WatchOptions{}) {
			if err != nil && ctx.Err() == nil && pause == retryPause {
				ws.log.Warn("cannot watch a key for which Redis clients wait: the gateway tries again", "key", a.key, "error", err)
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

func (ws *Set[C]) changed(a *awaited) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a.changedAt = ws.changes.Add(1)
	if a.queue.Len() > 0 {
		a.poke()
	}
}

// attend starts an attempt of a key whenever one is due. It returns when the key has had no waiters for a while.
func (ws *Set[C]) attend(ctx context.Context, a *awaited) {
	idle := time.NewTicker(linger)
	defer idle.Stop()
	var retry <-chan time.Time
	for due := a.due; ; {
		select {
		case <-due:
			if ws.Any(a.key) && ws.serve(a.key) != nil {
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

func (ws *Set[C]) forget(a *awaited) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a.queue.Len() > 0 || time.Since(a.emptySince) < linger {
		return false
	}
	delete(ws.keys, a.key)
	return true
}

// Any reports whether a key has waiters.
func (ws *Set[C]) Any(key string) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.keys[key] != nil && ws.keys[key].queue.Len() > 0
}

// Poke makes an attempt look at a key again.
func (ws *Set[C]) Poke(key string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a := ws.keys[key]; a != nil {
		a.poke()
	}
}

// Claim gives an attempt the next waiter of a key, or nil. The attempt must have claimed after, unless that is nil. With absent, Claim
// returns only a waiter whose wait ends with the key. attempt is a pointer that identifies the caller. Release or End must follow.
func (ws *Set[C]) Claim(attempt any, key string, after *Waiter[C], absent bool) *Waiter[C] {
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
		switch w := e.Value.(*Waiter[C]); {
		case absent && !w.endsWithKey, w.claim == attempt:
		case w.claim != nil:
			w.missed = true
		default:
			w.claim = attempt
			return w
		}
	}
	return nil
}

// Release lets a claimed waiter continue to wait, in its place.
func (ws *Set[C]) Release(w *Waiter[C]) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claim = nil
	if w.leaving {
		ws.remove(w)
		w.outcome <- Outcome{}
		return
	}
	if w.missed {
		w.missed = false
		for a := range w.places {
			a.poke()
		}
	}
}

// End ends the wait of a claimed waiter.
func (ws *Set[C]) End(w *Waiter[C], o Outcome) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claim = nil
	ws.remove(w)
	w.outcome <- o
}

// Leave ends a wait, and returns its outcome. If an attempt has claimed the waiter, that attempt decides.
func (ws *Set[C]) Leave(w *Waiter[C]) Outcome {
	ws.mu.Lock()
	w.leaving = true
	if w.claim == nil && w.places != nil {
		ws.remove(w)
		w.outcome <- Outcome{}
	}
	ws.mu.Unlock()
	return <-w.outcome
}

func (ws *Set[C]) remove(w *Waiter[C]) {
	for a, e := range w.places {
		a.queue.Remove(e)
		if w.endsWithKey {
			a.endWithKey--
		}
		if a.queue.Len() == 0 {
			a.emptySince = time.Now()
		}
	}
	w.places = nil
	ws.count.Add(-1)
}
