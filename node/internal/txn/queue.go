package txn

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
)

// Requests wait for their keys in one queue for each partition, in the order of arrival.
//
// A Prepare or a Decide belongs to a run that holds locks elsewhere. Such a run waits only for younger runs. If an older
// request holds a key that it needs, it gives up its locks and restarts (wait-die, Rosenkrantz et al., 1978; rule 5). So no
// cycle of waits can form. A Prepare also restarts if an older request waits for one of its keys. So every request gets its
// keys once it is the oldest. turn.go has the waits of runs that hold no locks.
//
// A request also waits in the queue while the host reads its stored states from the disk.

// Access is what a request does with its keys. It decides what the request waits for.
type Access uint8

// The kinds of Access.
const (
	Read                  Access = iota // waits for locks
	Write                               // also waits for reservations
	Reserve                             // also waits for older requests that wait for one of its keys
	accessParticipantTurn               // like Reserve, for a turn in a participant; it ignores locks that are about to end
	accessHomeTurn                      // the same for a turn in the home; several runs may have that at once, because a decision locks nothing
	accessDecide                        // like Read, but restarts if an older run holds a key
	accessPrepare                       // like Reserve, but restarts instead of waiting for an older request
)

// Waiter is a client's request that may have to wait for keys.
type Waiter struct {
	Request     any // passed to Log.Serve
	Token       any // passed to Log.Answer
	Access      Access
	Keys        [][]byte // each once
	Reservation uint64   // 0: none
	Bytes       int      // the memory that the request holds
	Deadline    Time
	Stored      Stored // nil: the request needs none. If Wait returns true, the Table releases it
	Blocked     bool   // set by Wait: the request waits for another one, and not only for its stored states
}

// waiter is a place in the queue.
type waiter struct {
	access        Access
	keys          [][]byte
	age           entry.Age
	reservation   uint64
	bytes         int
	waitingSince  Time
	deadline      Time   // when the wait ends with a refusal
	dequeued      bool   // it is no longer in the queue
	turnGranted   bool   // it has its turn, and stays in the queue until its run uses the keys
	loading       bool   // it has joined the queue only to wait for the disk, and counts against those limits
	contended     bool   // it has waited for another request since waitingSince, and that wait is not counted yet
	stored        Stored // nil: it needs none
	runOwnsStored bool   // its run releases stored

	token any          // set for a client's request
	run   entry.RunID  // its key in Table.waitingPrepares; zero: it is not there
	serve func()       // called when the keys are free
	fail  func(Result) // called with Conflict, Busy or Unavailable
}

// blocker is what keeps a waiter from its keys.
type blocker struct {
	blocked        bool  // another request blocks it
	loading        bool  // its stored states are not ready
	byOlderRequest bool  // the waiter would wait for an older request
	lock           *lock // the lock on its keys that has stood still for the longest time; nil: none
}

func (b blocker) exists() bool { return b.blocked || b.loading }

// Wait returns false if the keys of a request are free, so that the caller may process it now. Otherwise, the Table takes
// the request. It later calls either Log.Serve or Log.Answer.
func (t *Table) Wait(r *Waiter) bool {
	probe := waiter{
		access: r.Access, keys: r.Keys, reservation: r.Reservation, bytes: r.Bytes, token: r.Token, stored: r.Stored,
		age: entry.Age{Millis: t.host.Millis(), Number: math.MaxUint64},
	}
	o := t.blockerOf(&probe)
	if !o.exists() {
		return false
	}
	r.Blocked = o.blocked
	w, request := probe, r.Request
	w.deadline = t.giveUpAt(r.Deadline)
	w.serve = func() { t.log.Serve(request) }
	w.fail = func(result Result) { t.log.Answer(w.token, 0, result) }
	t.enqueue(&w, o)
	return true
}

// giveUpAt returns when a request with this deadline is refused. A write that times out has an unknown outcome for its
// client, while a refusal is clear.
func (t *Table) giveUpAt(deadline Time) Time {
	return deadline - min(Time(deadlineMargin), max(deadline-t.host.Now(), 0)/4)
}

// acquire serves w now if its keys are free. Otherwise w fails or waits.
func (t *Table) acquire(w *waiter) {
	if o := t.blockerOf(w); o.exists() {
		t.enqueue(w, o)
		return
	}
	w.dequeued = true
	w.serve()
	w.releaseStored()
}

func (w *waiter) releaseStored() {
	if w.stored != nil && !w.runOwnsStored {
		w.stored.Release()
	}
}

// waitsForTurn reports whether w waits for a turn, and not for the keys themselves.
func (w *waiter) waitsForTurn() bool {
	return w.access == accessParticipantTurn || w.access == accessHomeTurn
}

// yieldsTo reports whether w lets another waiter for the same key go first.
func (w *waiter) yieldsTo(other *waiter) bool {
	return other.age.Before(w.age) && (w.access != accessHomeTurn || other.access != accessHomeTurn && other.access != accessDecide)
}

// blockerOf looks at the locks, the reservations and the other waiters of w's keys.
func (t *Table) blockerOf(w *waiter) (o blocker) {
	o.loading = w.stored != nil && !w.stored.Ready()
	for _, key := range w.keys {
		// A lock whose Resolve is logged waits for no other run, so any run may wait for it. The next turn begins at once: its
		// run locks its other keys meanwhile.
		if l := t.blockingLock(w, key); l != nil && (!l.resolving || !w.waitsForTurn()) {
			o.blocked, o.byOlderRequest = true, o.byOlderRequest || !l.resolving && !w.age.Before(l.age)
			if o.lock == nil || l.stallDeadline < o.lock.stallDeadline {
				o.lock = l
			}
		}
		// A write with a reservation has had its turn. If it waited for the next reservation after its own has run out, its
		// other keys would hold up that one, and every reservation in the queue would run out.
		// A decision has had its turn when its request began, and the owner of the reservation may wait for its locks.
		if w.access == Read || w.access == accessDecide || w.reservation != 0 && (w.access == Write || w.access == accessPrepare) {
			continue
		}
		if r := t.reservationByKey[string(key)]; r != nil && t.host.Now() < r.expiresAt {
			if r.id == w.reservation {
				continue // the other waiters wait for this request
			}
			o.blocked = true
			t.host.TickAt(r.expiresAt)
		}
		if w.access != Write && slices.ContainsFunc(t.waitersByKey[string(key)], w.yieldsTo) {
			o.blocked, o.byOlderRequest = true, true
		}
	}
	return o
}

// waitRefusal returns why w may not wait for o any longer. The Outcome is OK if it may.
func (t *Table) waitRefusal(w *waiter, o blocker) Result {
	now := t.host.Now()
	switch {
	case o.lock != nil && (now >= o.lock.stallDeadline || now >= w.deadline):
		return Result{Outcome: Unavailable, Reason: fmt.Sprintf("a transaction has locked a key of partition %d for %v, and waits for partition %d",
			t.id, time.Duration(now-o.lock.lockedAt).Round(time.Millisecond), o.lock.run.Home)}
	case now >= w.deadline && !o.blocked && o.loading:
		return Result{Outcome: Unavailable, Reason: fmt.Sprintf("the disk of partition %d did not read the keys in time", t.id)}
	case now >= w.deadline:
		return Result{Outcome: Unavailable, Reason: fmt.Sprintf("too many requests need the same key of partition %d", t.id)}
	case o.byOlderRequest && w.access >= accessDecide:
		return Result{Outcome: Conflict}
	}
	return Result{}
}

// enqueue lets w wait for o, or fails it.
func (t *Table) enqueue(w *waiter, o blocker) {
	w.loading = !o.blocked && o.loading
	count, bytes := t.machine.queueCounters(w)
	refusal := t.waitRefusal(w, o)
	switch {
	case refusal.Outcome != OK:
	case w.loading && (*count >= maxLoading || *bytes > 0 && *bytes+w.bytes > maxLoadingBytes):
		refusal = Result{Outcome: Busy, Reason: "too many requests wait for the disk"}
	case !w.loading && (*count >= maxWaiting || *bytes > 0 && *bytes+w.bytes > maxWaitingBytes):
		refusal = Result{Outcome: Busy, Reason: "too many requests wait for keys that transactions have locked"}
	}
	if refusal.Outcome != OK {
		w.dequeued = true
		w.releaseStored()
		t.failWaiter(w, refusal)
		return
	}
	w.waitingSince, w.contended = t.host.Now(), o.blocked
	*count, *bytes = *count+1, *bytes+w.bytes
	t.queue = append(t.queue, w)
	for _, key := range w.keys {
		putInMap(&t.waitersByKey, string(key), append(t.waitersByKey[string(key)], w))
	}
	if w.run != (entry.RunID{}) {
		putInMap(&t.waitingPrepares, w.run, w)
	}
	t.host.TickAt(w.deadline)
	t.activate()
}

// queueCounters returns the counts that include w while it is in a queue.
func (m *Machine) queueCounters(w *waiter) (count, bytes *int) {
	if w.loading {
		return &m.loadingCount, &m.loadingBytes
	}
	return &m.waitingCount, &m.waitingBytes
}

// failWaiter refuses w, which is not in the queue. A conflict only restarts a run, and so does a missing Free.
func (t *Table) failWaiter(w *waiter, refusal Result) {
	if refusal.Outcome != Conflict && w.access != accessParticipantTurn {
		t.machine.counters.WaitsRefused++
	}
	w.fail(refusal)
}

// cancelWait ends the wait of w, unless it is nil or has ended.
func (t *Table) cancelWait(w *waiter) {
	if w != nil && !w.dequeued {
		t.dequeue(w)
		w.releaseStored()
	}
}

// dequeue takes w out of the queue, and keeps its stored states. The next wakeWaiters removes it from Table.queue.
func (t *Table) dequeue(w *waiter) {
	w.dequeued, t.needsWake = true, true
	count, bytes := t.machine.queueCounters(w)
	*count, *bytes = *count-1, *bytes-w.bytes
	t.countWait(w)
	for _, key := range w.keys {
		others := slices.DeleteFunc(t.waitersByKey[string(key)], func(other *waiter) bool { return other == w })
		if len(others) == 0 {
			delete(t.waitersByKey, string(key))
		} else {
			t.waitersByKey[string(key)] = others
		}
	}
	delete(t.waitingPrepares, w.run)
}

// countWait adds the time that w has waited for other requests to the counters.
func (t *Table) countWait(w *waiter) {
	if w.contended {
		w.contended = false
		t.machine.counters.Waits++
		t.machine.counters.Waited += time.Duration(t.host.Now() - w.waitingSince)
	}
}

// Wake serves the requests whose stored states have become ready.
func (t *Table) Wake() {
	t.needsWake = true
	t.wakeWaiters()
}

// wakeWaiters serves the waiters whose keys have become free, and fails those that may no longer wait.
func (t *Table) wakeWaiters() {
	if t.waking {
		return // a waiter's request has called the Table; the loop below sees t.needsWake
	}
	t.waking = true
	for t.needsWake {
		t.needsWake = false
		for i := 0; i < len(t.queue); i++ { // the queue may grow meanwhile
			if w := t.queue[i]; !w.dequeued {
				t.wakeOne(w)
			}
		}
		t.queue = slices.DeleteFunc(t.queue, func(w *waiter) bool { return w.dequeued })
	}
	t.waking = false
}

func (t *Table) wakeOne(w *waiter) {
	if w.turnGranted {
		if t.host.Now() >= w.deadline {
			t.cancelWait(w)
		}
		return
	}
	o := t.blockerOf(w)
	switch {
	case o.exists():
		t.keepWaiting(w, o)
	case w.waitsForTurn():
		t.grantTurn(w)
	default:
		t.dequeue(w)
		w.serve()
		w.releaseStored()
	}
}

// keepWaiting fails w if it may no longer wait for o.
func (t *Table) keepWaiting(w *waiter, o blocker) {
	if refusal := t.waitRefusal(w, o); refusal.Outcome != OK {
		t.cancelWait(w)
		t.failWaiter(w, refusal)
		return
	}
	if o.blocked && !w.contended {
		w.waitingSince, w.contended = t.host.Now(), true
	}
	t.host.TickAt(w.deadline)
}
