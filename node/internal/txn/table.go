package txn

import (
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Table holds the transactions of one partition on its open primary. The partition is the home of some runs, and a
// participant of others.
//
// Loops use the slices and never the maps, so that the same events always give the same output. The maps are nil until they
// are needed.
type Table struct {
	machine *Machine
	host    Host
	log     Log
	id      ring.PartitionID
	epoch   ring.Epoch // the epoch in which the partition opened
	active  bool       // is in Machine.activeTables
	closed  bool
	slots   slotAllocator

	// As a participant.
	lockByKey         map[string]*lock
	lockByRun         map[entry.RunID]*lock
	lockOrder         []*lock // may contain released locks until the next tick
	lastUnlockAt      Time
	stalledPrepareSeq uint64 // a Prepare that was not applied in time; until it is, the partition refuses other Prepares

	// As a home.
	lastRunNumber       uint64
	runs                map[entry.RunID]*run
	runOrder            []*run // may contain ended runs until the next tick
	runByRequestID      map[entry.RequestID]*run
	runByIdempotencyKey map[string]*run
	completedRuns       []*run // all participants have confirmed them, and no entry forgets them yet
	forgettingRuns      []*run // ordered by the entries that forget them
	readingRuns         []*run // wait until an entry is applied

	queue            []*waiter
	waitersByKey     map[string][]*waiter
	waitingPrepares  map[entry.RunID]*waiter // Prepares in the queue, and refused ones whose home waits for Free
	needsWake        bool                    // a key may have become free since the last check of the queue
	waking           bool
	reservationByKey map[string]*reservation
	reservations     []*reservation

	absenceGuards   []*absenceGuard
	lastGuardNumber uint64
	locksWithGuards []*lock // the locks that have guarded keys
}

// putInMap sets a key of a map that may be nil.
func putInMap[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// Idle reports whether no key is locked, reserved or awaited. No request has to wait for another one then.
func (t *Table) Idle() bool {
	return len(t.lockByKey) == 0 && len(t.reservationByKey) == 0 && len(t.waitersByKey) == 0
}

// Locked reports whether a transaction has locked key. The key may then not be read, written or expired (rule 3).
func (t *Table) Locked(key []byte) bool {
	return len(t.lockByKey) > 0 && t.lockByKey[string(key)] != nil
}

// UnlockedUpTo returns the highest entry, at most seq, up to which no OpPrepare still locks keys.
func (t *Table) UnlockedUpTo(seq uint64) uint64 {
	for _, l := range t.lockOrder {
		if !l.released {
			seq = min(seq, l.prepareSeq-1)
		}
	}
	return seq
}

// ReleasedSince reports whether a lock has ended at this time or later. A value that was read from the store before the
// end of a lock may be older than one that a client has seen in another partition (rule 4).
func (t *Table) ReleasedSince(at Time) bool { return t.lastUnlockAt != 0 && at <= t.lastUnlockAt }

// Receive processes a message for this partition.
func (t *Table) Receive(m *Message) {
	delete(t.machine.offlinePartitions, m.From)
	switch m.Kind {
	case Prepare:
		t.receivePrepare(m)
	case Remind:
		t.receiveRemind(m)
	case Commit:
		t.receiveCommit(m)
	case Abort:
		t.receiveAbort(m)
	default:
		t.receiveAsHome(m)
	}
	t.wakeWaiters()
}

// Applied records that an entry with a Run is applied. After a batch of entries, the caller must call Continue.
func (t *Table) Applied(e *entry.Entry) {
	switch e.Op {
	case entry.OpPrepare:
		l := t.lockByRun[e.Run.ID]
		l.stallDeadline = t.deadlineAfter(lockWaitTimeout)
		t.sendVote(l)
	case entry.OpResolve:
		t.unlockKeys(t.lockByRun[e.Run.ID])
	case entry.OpDecide:
		t.beginCommit(t.runs[e.Run.ID])
	default:
	}
	t.removeForgotten(e.Seq)
}

// Continue does the work that has waited for applied entries.
func (t *Table) Continue() {
	if len(t.readingRuns) > 0 {
		t.finishReads()
	}
	if t.needsWake {
		t.wakeWaiters()
	}
}

// Close ends the table, because this node is no longer the primary. It answers all requests. The next primary finds the
// locks and the decisions in the store.
func (t *Table) Close() {
	t.closed = true
	for _, w := range t.queue {
		if !w.dequeued {
			t.cancelWait(w)
			t.log.Answer(w.token, 0, Result{Outcome: NotPrimary})
		}
	}
	for _, r := range t.runOrder {
		t.closeRun(r)
	}
	for _, l := range t.lockOrder {
		if !l.released {
			t.machine.lockedBytes -= l.bytes
		}
	}
	t.machine.reservedKeys -= len(t.reservationByKey)
	t.dropGuards(func(*absenceGuard) bool { return true })
	t.lockByKey, t.lockOrder, t.locksWithGuards = nil, nil, nil
}

func (t *Table) activate() {
	if !t.active {
		t.active = true
		t.machine.activeTables = append(t.machine.activeTables, t)
	}
}

func (t *Table) tick() {
	t.expireReservations()
	t.dropGuards(func(g *absenceGuard) bool { return t.host.Now() >= g.expiresAt })
	t.needsWake = len(t.queue) > 0 // time ends waits too
	t.wakeWaiters()
	t.lockOrder = slices.DeleteFunc(t.lockOrder, func(l *lock) bool { return l.released })
	for _, l := range t.lockOrder {
		t.maybeQueryHome(l)
		if l.prepareSeq > t.log.Applied() && t.host.Now() >= l.lockedAt.add(baseVoteTimeout+t.machine.timeoutSlack()) {
			t.stalledPrepareSeq = max(t.stalledPrepareSeq, l.prepareSeq)
		}
	}
	t.runOrder = slices.DeleteFunc(t.runOrder, func(r *run) bool { return r.state == stateEnded })
	for _, r := range t.runOrder {
		t.tickRun(r)
	}
	t.forgetIfDue()
	t.wakeWaiters()
}

// newMessage returns a message of this partition about a run.
func (t *Table) newMessage(kind Kind, to ring.PartitionID, id entry.RunID) *Message {
	return &Message{Kind: kind, From: t.id, To: to, Run: id}
}

// slotAllocator hands out the numbers under which the store keeps locks and decisions.
type slotAllocator struct {
	next uint32   // the lowest slot that was never used
	free []uint32 // unused slots below next
}

func (s *slotAllocator) allocate() uint32 {
	if n := len(s.free); n > 0 {
		slot := s.free[n-1]
		s.free = s.free[:n-1]
		return slot
	}
	s.next++
	return s.next - 1
}

func (s *slotAllocator) release(slot uint32) { s.free = append(s.free, slot) }

// markUsed marks a slot as used. Slots must be marked in rising order, before the first allocate.
func (s *slotAllocator) markUsed(slot uint32) {
	for ; s.next < slot; s.next++ {
		s.release(s.next)
	}
	s.next = slot + 1
}
