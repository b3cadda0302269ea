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

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Cluster has the only call that a Set makes. *core.Client implements it.
type Cluster interface {
	WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error]
}

// Set has the waiters of each key. C describes a waiter's command, and the Set never looks at it. A Set is safe for concurrent use.
type Set[C any] struct {
	ctx       context.Context
	cluster   Cluster
	memory    *core.Budget
	serveKey  func(key string) error
	log       *slog.Logger
	running   sync.WaitGroup
	count     atomic.Int64
	changeSeq atomic.Uint64 // counts the changes that the watches have reported

	mu   sync.Mutex
	keys map[string]*keyQueue
}

// keyQueue is a key with its waiters. Set.mu guards the fields that change.
type keyQueue struct {
	key              string
	queue            list.List // holds *Waiter, the oldest first
	endOnDeleteCount int       // waiters whose wait ends when the key is deleted
	lastChangeSeq    uint64    // Set.changeSeq at its last change
	emptySince       time.Time
	wakeup           chan struct{}      // says that an attempt must check the key
	payer            admission.Caller   // the client of its first waiter
	cancel           context.CancelFunc // ends the key's goroutines
}

// Waiter is one blocking command.
type Waiter[C any] struct {
	Command      C
	Caller       admission.Caller // pays for the wait, and for the watches that it starts
	keys         []string
	endsOnDelete bool
	outcome      chan Outcome

	// Guarded by Set.mu.
	queueElements map[*keyQueue]*list.Element
	chargedBytes  int  // the memory of queueElements
	claimedBy     any  // the attempt that runs its command, or commits it
	missedWakeup  bool // another attempt has passed it meanwhile
	leaving       bool // the client has stopped waiting meanwhile
}

// NewWaiter returns a waiter for changes of stored keys. With endsWithKey, the deletion of a key ends the wait too.
func NewWaiter[C any](c C, keys []string, endsWithKey bool) *Waiter[C] {
	return &Waiter[C]{Command: c, keys: keys, endsOnDelete: endsWithKey, outcome: make(chan Outcome, 1)}
}

// Done returns a channel that gets one value when an attempt has ended the wait.
func (w *Waiter[C]) Done() <-chan Outcome { return w.outcome }

// Outcome is the end of a wait.
type Outcome struct {
	Served bool
	command.Result
	Err error // the error of the commit
}

const (
	maxAwaitedKeys = 50_000
	// elementBytes is the memory of a waiter's place in one queue, without the key.
	elementBytes = 256
	// idleWatchTimeout is how long a watch outlasts the last waiter. A worker waits again after each job.
	idleWatchTimeout = 10 * time.Second
	retryDelay       = 50 * time.Millisecond
)

// New returns an empty Set, whose goroutines end with ctx. When a key with waiters may have changed, the Set calls serve. That function
// must run an attempt that claims the key's waiters. If it fails, the Set calls it again after a pause.
func New[C any](
	ctx context.Context, cluster Cluster, memory *core.Budget, serve func(key string) error, log *slog.Logger,
) *Set[C] {
	return &Set[C]{ctx: ctx, cluster: cluster, memory: memory, serveKey: serve, log: log, keys: map[string]*keyQueue{}}
}

// Close waits for the goroutines of the Set. Its context must have ended.
func (ws *Set[C]) Close() { ws.running.Wait() }

// Len returns the number of waiters.
func (ws *Set[C]) Len() int64 { return ws.count.Load() }

// LeavingCount returns how many waiters of a key have called Cancel, and still wait for the outcome of an attempt.
func (ws *Set[C]) LeavingCount(key string) (n int) {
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

// ChangeSeq returns the number of changes that the watches have reported.
func (ws *Set[C]) ChangeSeq() uint64 { return ws.changeSeq.Load() }

// Enqueue queues a waiter. seen is the result of ChangeSeq from before the read that has found nothing. If the Set has
// too many keys, it fails with kverr.ValueTooLarge, and if it lacks memory, with kverr.Busy.
func (ws *Set[C]) Enqueue(w *Waiter[C], seen uint64) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.admit(w) != nil {
		for _, a := range ws.keys { // a watch that only outlasts its waiters makes room
			if a.queue.Len() == 0 {
				ws.removeQueue(a)
			}
		}
		if err := ws.admit(w); err != nil {
			return err
		}
	}
	ws.count.Add(1) // HasWaiters reads the count without the lock, so it must rise before a wakeup starts an attempt.
	w.queueElements, w.missedWakeup, w.leaving = make(map[*keyQueue]*list.Element, len(w.keys)), false, false
	for _, key := range w.keys {
		a := ws.keys[key]
		if w.queueElements[a] != nil {
			continue
		}
		w.queueElements[a] = a.queue.PushBack(w)
		if w.endsOnDelete {
			a.endOnDeleteCount++
		}
		if a.lastChangeSeq > seen {
			a.wake()
		}
	}
	return nil
}

// admit charges the memory of a waiter, and starts the queues that it lacks. After an error, it has changed nothing.
func (ws *Set[C]) admit(w *Waiter[C]) error {
	var missing map[string]struct{}
	own, watches := 0, 0
	for _, key := range w.keys {
		own += elementBytes + 2*len(key)
		if _, counted := missing[key]; !counted && ws.keys[key] == nil {
			if missing == nil {
				missing = map[string]struct{}{}
			}
			missing[key], watches = struct{}{}, watches+core.KeyWatchBytes(key)
		}
	}
	if len(ws.keys)+len(missing) > maxAwaitedKeys {
		return kverr.Newf(kverr.ValueTooLarge,
			"the clients of a gateway may wait for at most %d keys: use more gateways", maxAwaitedKeys)
	}
	if !ws.memory.TryHold(w.Caller, own+watches) {
		return ws.memory.ErrFull
	}
	w.chargedBytes = own
	for key := range missing {
		ws.startQueue(key, w.Caller)
	}
	return nil
}

func (ws *Set[C]) startQueue(key string, payer admission.Caller) {
	ctx, cancel := context.WithCancel(ws.ctx)
	a := &keyQueue{key: strings.Clone(key), wakeup: make(chan struct{}, 1), payer: payer, cancel: cancel}
	ws.keys[a.key] = a
	ws.running.Go(func() { ws.watch(ctx, a) })
	ws.running.Go(func() { ws.serveLoop(ctx, a) })
}

func (ws *Set[C]) removeQueue(a *keyQueue) {
	a.cancel()
	delete(ws.keys, a.key)
	ws.memory.Charge(a.payer, -core.KeyWatchBytes(a.key))
}

func (q *keyQueue) wake() {
	select {
	case q.wakeup <- struct{}{}:
	default:
	}
}

// watch reports each change of a key, and each moment from which the watch is complete.
func (ws *Set[C]) watch(ctx context.Context, a *keyQueue) {
	for pause := retryDelay; ; pause = min(2*pause, time.Second) {
		for changes, err := range ws.cluster.WatchBatches(ctx, client.OneKey([]byte(a.key)), client.WatchOptions{}) {
			if err != nil && ctx.Err() == nil && pause == retryDelay {
				ws.log.Warn("cannot watch a key for which Redis clients wait: the gateway tries again", "error", err)
			}
			for _, change := range changes {
				if change.Kind != client.ChangePosition && change.Kind != client.ChangeStalled {
					ws.recordChange(a)
					pause = retryDelay
					break
				}
			}
		}
		ws.recordChange(a) // without a watch, only a poll finds a new element
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (ws *Set[C]) recordChange(a *keyQueue) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a.lastChangeSeq = ws.changeSeq.Add(1)
	if a.queue.Len() > 0 {
		a.wake()
	}
}

// serveLoop starts an attempt of a key whenever one is due. It returns when the key has had no waiters for a while.
func (ws *Set[C]) serveLoop(ctx context.Context, a *keyQueue) {
	idle := time.NewTicker(idleWatchTimeout)
	defer idle.Stop()
	var retry <-chan time.Time
	for due := a.wakeup; ; {
		select {
		case <-due:
			if ws.HasWaiters(a.key) && ws.serveKey(a.key) != nil {
				a.wake()
				due, retry = nil, time.After(retryDelay)
			}
		case <-retry:
			due = a.wakeup
		case <-idle.C:
			ws.removeIfIdle(a)
		case <-ctx.Done():
			return
		}
	}
}

func (ws *Set[C]) removeIfIdle(a *keyQueue) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.keys[a.key] == a && a.queue.Len() == 0 && time.Since(a.emptySince) >= idleWatchTimeout {
		ws.removeQueue(a)
	}
}

// HasWaiters reports whether a key has waiters.
func (ws *Set[C]) HasWaiters(key string) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.keys[key] != nil && ws.keys[key].queue.Len() > 0
}

// Wake makes an attempt check a key again.
func (ws *Set[C]) Wake(key string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if a := ws.keys[key]; a != nil {
		a.wake()
	}
}

// Claim gives an attempt the next waiter of a key, or nil. The attempt must have claimed after, unless that is nil. With absent, Claim
// returns only a waiter whose wait ends with the key. attempt is a pointer that identifies the caller. Release or
// Complete must follow.
func (ws *Set[C]) Claim(attempt any, key string, after *Waiter[C], absent bool) *Waiter[C] {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a := ws.keys[key]
	if a == nil || absent && a.endOnDeleteCount == 0 {
		return nil
	}
	e := a.queue.Front()
	if after != nil {
		e = after.queueElements[a].Next()
	}
	for ; e != nil; e = e.Next() {
		switch w := e.Value.(*Waiter[C]); {
		case absent && !w.endsOnDelete, w.claimedBy == attempt:
		case w.claimedBy != nil:
			w.missedWakeup = true
		default:
			w.claimedBy = attempt
			return w
		}
	}
	return nil
}

// Release lets a claimed waiter continue to wait, in its place.
func (ws *Set[C]) Release(w *Waiter[C]) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claimedBy = nil
	if w.leaving {
		ws.remove(w)
		w.outcome <- Outcome{}
		return
	}
	if w.missedWakeup {
		w.missedWakeup = false
		for a := range w.queueElements {
			a.wake()
		}
	}
}

// Complete ends the wait of a claimed waiter.
func (ws *Set[C]) Complete(w *Waiter[C], o Outcome) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.claimedBy = nil
	ws.remove(w)
	w.outcome <- o
}

// Cancel ends a wait, and returns its outcome. If an attempt has claimed the waiter, that attempt decides.
func (ws *Set[C]) Cancel(w *Waiter[C]) Outcome {
	ws.mu.Lock()
	w.leaving = true
	if w.claimedBy == nil && w.queueElements != nil {
		ws.remove(w)
		w.outcome <- Outcome{}
	}
	ws.mu.Unlock()
	return <-w.outcome
}

func (ws *Set[C]) remove(w *Waiter[C]) {
	for a, e := range w.queueElements {
		a.queue.Remove(e)
		if w.endsOnDelete {
			a.endOnDeleteCount--
		}
		if a.queue.Len() == 0 {
			a.emptySince = time.Now()
		}
	}
	w.queueElements = nil
	ws.memory.Charge(w.Caller, -w.chargedBytes)
	ws.count.Add(-1)
}
