package txn

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
)

// lock holds the keys of one run in a participant. It lasts from logging the OpPrepare until applying the OpResolve (rule 3),
// and never times out (rule 9).
type lock struct {
	run           entry.RunID
	age           entry.Age
	prepareSeq    uint64
	slot          uint32
	lockedEntries []entry.Entry   // the same as entry.Run.Held
	states        []entry.State   // the vote carries them if the share writes nothing; the next primary lacks them
	guards        []*absenceGuard // it locks their keys too; the next primary lacks them
	bytes         int             // counted in Machine.lockedBytes
	lockedAt      Time
	nextQueryAt   Time
	stallDeadline Time // from then on, no request waits for it; each step of the lock moves this time

	resolving bool // the OpResolve is logged
	committed bool // a Commit has resolved it
	released  bool
}

// receivePrepare locks the keys of a share once they are free.
func (t *Table) receivePrepare(m *Message) {
	if t.repeatVote(m) {
		return
	}
	if t.log.Applied() < t.stalledPrepareSeq {
		t.host.Send(t.rejectingVote(m, Result{Outcome: Unavailable, Reason: fmt.Sprintf("partition %d has a key of the transaction, and commits nothing", t.id)}))
		return
	}
	keys, stored := m.Share.Keys(), t.loadStates(m.Share)
	t.consumeTurn(keys[0], m.Age)
	t.acquire(&waiter{
		access: accessPrepare, keys: keys, age: m.Age, reservation: m.Reservation, bytes: m.Share.Bytes(), stored: stored,
		deadline: t.deadlineAfter(lockWaitTimeout), run: m.Run,
		serve: func() { t.prepare(m, stored) },
		fail:  func(r Result) { t.refusePrepare(m, r) },
	})
}

// loadStates returns the stored states that a share needs.
func (t *Table) loadStates(s *Share) Stored {
	if loader, ok := t.log.(Loader); ok {
		return loader.Load(s)
	}
	return inMemory{}
}

// evaluateShare returns why the partition cannot take a share, or else the result of its checks. stored must be ready.
func (t *Table) evaluateShare(s *Share, stored Stored) Result {
	if r := t.log.Refusal(s); r.Outcome != OK {
		return r
	}
	if r := stored.Refusal(); r.Outcome != OK {
		return r
	}
	return t.log.Judge(s)
}

func (t *Table) receiveRemind(m *Message) {
	if !t.repeatVote(m) && t.log.Serving() {
		t.host.Send(t.newMessage(Missing, m.From, m.Run))
	}
}

// repeatVote answers a message about a run that this partition knows already, and reports whether it does.
func (t *Table) repeatVote(m *Message) bool {
	l, w := t.lockByRun[m.Run], t.waitingPrepares[m.Run]
	switch {
	case l == nil && w == nil:
		return false
	case l != nil && l.prepareSeq <= t.log.Applied():
		t.sendVote(l)
	case l != nil:
		pending := t.newMessage(Pending, m.From, m.Run)
		pending.Seq = l.prepareSeq
		t.host.Send(pending)
	case w.access == accessPrepare:
		t.host.Send(t.newMessage(Pending, m.From, m.Run))
	case w.turnGranted:
		t.host.Send(t.newMessage(Free, m.From, m.Run))
	default:
		w.deadline = t.host.Now().add(queueTicketTimeout)
		t.host.Send(t.rejectingVote(m, Result{Outcome: Conflict}))
	}
	return true
}

// prepare checks the conditions of a share whose keys are free, and locks all its keys (rule 2).
func (t *Table) prepare(m *Message, stored Stored) {
	if !t.log.Serving() {
		return // the home reminds the next primary
	}
	s := m.Share
	if !s.Reads() {
		t.releaseReservation(m.Reservation)
	}
	r := t.evaluateShare(s, stored)
	if r.Outcome == ConditionFailed {
		t.log.SendLeased(t.rejectingVote(m, r), r.Seq)
		return
	}
	if len(s.Writes) > 0 {
		r.States = nil
	}
	bytes := max(s.Bytes()+statesBytes(r.States), minLockBytes)
	if r.Outcome == OK && t.machine.lockedBytes+bytes > maxLockedBytes {
		r = Result{Outcome: Busy, Reason: "too many transactions are in progress on one of the nodes"}
	}
	if r.Outcome != OK {
		t.host.Send(t.rejectingVote(m, r))
		return
	}
	writes, err := t.log.Writes(s)
	if err != nil {
		t.host.Send(t.rejectingVote(m, Result{Outcome: Unavailable, Reason: err.Error()}))
		return
	}
	e := &entry.Entry{Op: entry.OpPrepare, Run: &entry.Run{ID: m.Run, Slot: t.slots.allocate(), Age: m.Age, Held: s.lockEntries(writes)}}
	guards := t.guardsOf(s.Checks) // first, because the Prepare drops a guard whose key it puts
	knob.Mark("txn.prepare")
	t.log.Append(e)
	l := t.lockKeys(e, bytes)
	l.states, l.guards = r.States, guards
}

// refusePrepare votes against a run that did not get its keys. After a conflict, it tells the home when they are free.
func (t *Table) refusePrepare(m *Message, r Result) {
	t.host.Send(t.rejectingVote(m, r))
	if r.Outcome == Conflict {
		t.enqueueForTurn(m)
	}
}

func (t *Table) rejectingVote(prepare *Message, r Result) *Message {
	m := t.newMessage(Vote, prepare.From, prepare.Run)
	m.Outcome, m.Reason, m.States = r.Outcome, r.Reason, r.States
	return m
}

// lockKeys locks the keys of an OpPrepare.
func (t *Table) lockKeys(e *entry.Entry, bytes int) *lock {
	now := t.host.Now()
	l := &lock{
		run: e.Run.ID, age: e.Run.Age, prepareSeq: e.Seq, slot: e.Run.Slot, lockedEntries: e.Run.Held, bytes: bytes,
		lockedAt: now, nextQueryAt: now.add(resendInterval), stallDeadline: t.deadlineAfter(lockWaitTimeout),
	}
	for i := range l.lockedEntries {
		putInMap(&t.lockByKey, string(l.lockedEntries[i].Key), l)
	}
	if hasGuards(l.lockedEntries) {
		t.locksWithGuards = append(t.locksWithGuards, l)
	}
	putInMap(&t.lockByRun, l.run, l)
	t.lockOrder = append(t.lockOrder, l)
	t.machine.lockedBytes += bytes
	t.activate()
	return l
}

// restoreLock takes over the lock of an earlier primary. The home may have missed its vote, or sent its decision in vain.
func (t *Table) restoreLock(e *entry.Entry) {
	l := t.lockKeys(e, max(e.EncodedBytes(), minLockBytes))
	l.nextQueryAt = l.lockedAt
	t.maybeQueryHome(l)
}

// sendVote tells the home that the keys are locked. The OpPrepare must be applied, so that no failover loses the lock (rule 2).
func (t *Table) sendVote(l *lock) {
	if !l.resolving {
		knob.Mark("txn.vote")
		m := t.newMessage(Vote, l.run.Home, l.run)
		m.Seq, m.States = l.prepareSeq, l.states
		t.host.Send(m)
	}
}

// maybeQueryHome asks the home about a lock that lasts. The home's Commit or Abort may be lost, or the home may have lost the run.
func (t *Table) maybeQueryHome(l *lock) {
	if now := t.host.Now(); !l.resolving && now >= l.nextQueryAt {
		l.nextQueryAt = now.add(resendInterval)
		t.host.Send(t.newMessage(Ask, l.run.Home, l.run))
	}
}

// receiveCommit writes the keys of the lock that the decision names. A lock with another seq comes from a late Prepare,
// after the first lock was resolved. Its writes must not be applied again (rule 7).
func (t *Table) receiveCommit(m *Message) {
	l := t.lockByRun[m.Run]
	switch {
	case !t.log.Serving():
	case l == nil || l.prepareSeq != m.Seq:
		t.log.SendLeased(t.newMessage(Confirm, m.From, m.Run), 0)
	case !l.resolving && !t.log.Short(): // the answer promises as many copies as that to any other write
		knob.Mark("txn.resolve")
		l.committed = true
		t.logResolve(l, slices.DeleteFunc(slices.Clone(l.lockedEntries), func(e entry.Entry) bool { return e.Op == entry.OpNoop }))
	}
}

func (t *Table) receiveAbort(m *Message) {
	t.cancelWait(t.waitingPrepares[m.Run])
	t.releaseReservation(m.Reservation)
	if l := t.lockByRun[m.Run]; l != nil && !l.resolving && t.log.Serving() {
		t.logResolve(l, nil)
	}
}

// logResolve logs the end of a lock. The entry repeats the values, so that readers of the log need no earlier entry.
func (t *Table) logResolve(l *lock, writes []entry.Entry) {
	l.resolving, l.stallDeadline, t.needsWake = true, t.deadlineAfter(lockWaitTimeout), true
	t.log.Append(&entry.Entry{Op: entry.OpResolve, Run: &entry.Run{ID: l.run, Slot: l.slot}, Parts: writes})
}

// unlockKeys releases the keys of a lock whose OpResolve is applied.
func (t *Table) unlockKeys(l *lock) {
	for i := range l.lockedEntries {
		delete(t.lockByKey, string(l.lockedEntries[i].Key))
	}
	t.locksWithGuards = slices.DeleteFunc(t.locksWithGuards, func(other *lock) bool { return other == l })
	delete(t.lockByRun, l.run)
	t.slots.release(l.slot)
	t.machine.lockedBytes -= l.bytes
	l.released, l.lockedEntries, l.states = true, nil, nil
	t.lastUnlockAt, t.needsWake = t.host.Now(), true
	if l.committed {
		knob.Mark("txn.confirm")
		t.endGuards(l.guards)
		t.host.Send(t.newMessage(Confirm, l.run.Home, l.run))
	}
}
