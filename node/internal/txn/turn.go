package txn

import (
	"hash/crc32"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Runs that need the same key take turns (rule 15). After a conflict, a run holds no locks, and keeps a place in the queue of
// that partition. The oldest place gets the turn, and keeps younger runs from the keys until its run has used them. So a
// commit wakes one run, however many wait.
//
// Turns only save work. Locks and conditions decide, so a lost turn is harmless.

// queueTicket names the place of a run in the queue of a participant.
type queueTicket struct {
	partition   ring.PartitionID
	run         entry.RunID // zero: there is no place
	lastHeardAt Time
}

// enqueueForTurn gives a refused Prepare a place in the queue. Its home gets Free when its turn has come.
func (t *Table) enqueueForTurn(m *Message) {
	free := t.newMessage(Free, m.From, m.Run)
	keys := m.Share.Keys()
	bytes := 0
	for i, key := range keys {
		keys[i], bytes = slices.Clone(key), bytes+len(key) // the copy does not keep the values in memory
	}
	w := &waiter{
		access: accessParticipantTurn, keys: keys, age: m.Age, reservation: m.Reservation, bytes: bytes,
		deadline: t.host.Now().add(queueTicketTimeout), run: m.Run,
		serve: func() { t.host.Send(free) },
		fail:  func(Result) {}, // the home's next Remind gets Missing
	}
	t.enqueue(w, blocker{blocked: true})
	t.needsWake = true
}

// grantTurn serves w, and keeps it in the queue until its run uses the keys.
func (t *Table) grantTurn(w *waiter) {
	t.countWait(w)
	w.turnGranted, w.deadline = true, t.host.Now().add(resendInterval)
	if w.access == accessHomeTurn {
		w.deadline = t.deadlineAfter(lockWaitTimeout)
	}
	t.host.TickAt(w.deadline)
	w.serve()
}

// consumeTurn ends the places of the earlier runs of a request, because its next Prepare has arrived.
func (t *Table) consumeTurn(key []byte, age entry.Age) {
	for {
		waiters := t.waitersByKey[string(key)]
		i := slices.IndexFunc(waiters, func(w *waiter) bool { return w.access == accessParticipantTurn && w.age == age })
		if i < 0 {
			return
		}
		t.cancelWait(waiters[i])
	}
}

// awaitTurn lets r wait for Free from the participant that has refused its Prepare.
func (t *Table) awaitTurn(r *run, share *Share) {
	t.machine.hotKeys.recordConflict(share, t.deadlineAfter(hotKeyTTL))
	t.restart(r, share.Partition)
	r.ticket = queueTicket{partition: share.Partition, run: r.id, lastHeardAt: t.host.Now()}
}

// receiveWhileQueued processes a message from the partition in whose queue r waits.
func (t *Table) receiveWhileQueued(r *run, m *Message) {
	switch m.Kind {
	case Free, Missing:
		t.startRun(r)
	default:
		r.ticket.lastHeardAt = t.host.Now()
	}
}

// renewTicket tells the participant that r still waits. If the participant is silent, a new run finds out why.
func (t *Table) renewTicket(r *run) {
	switch now := t.host.Now(); {
	case r.ticket.run.Number == 0: // r waits in the home's own queue
	case now >= r.ticket.lastHeardAt.add(queueTicketTimeout):
		t.startRun(r)
	case now >= r.sentAt.add(resendInterval):
		r.sentAt = now
		t.host.Send(t.newMessage(Remind, r.ticket.partition, r.ticket.run))
	}
}

// cancelTicket gives up a place or a turn that r will not use. The run of a place is never decided, so the Abort needs no lease.
func (t *Table) cancelTicket(r *run) {
	if r.ticket.run.Number != 0 {
		t.host.Send(t.newMessage(Abort, r.ticket.partition, r.ticket.run))
		r.ticket = queueTicket{}
	}
}

// newHomeWaiter returns the place in which r waits for the home's own keys.
func (t *Table) newHomeWaiter(r *run) *waiter {
	return &waiter{
		access: accessHomeTurn, keys: r.Shares[0].Keys(), age: r.age, deadline: r.giveUpAt,
		serve: func() { t.startRun(r) },
		fail:  func(result Result) { t.refuseRun(r, 0, result) },
	}
}

// awaitHomeTurn lets r, which holds no locks, wait in the home's queue.
func (t *Table) awaitHomeTurn(r *run) {
	r.waiter = t.newHomeWaiter(r)
	t.enqueue(r.waiter, t.blockerOf(r.waiter))
	t.needsWake = true
}

const (
	hotKeyTTL         = time.Second // counts from the conflict
	maxHotKeysPerVote = 16          // a vote does not name its key, so the home records the first keys of the share
)

// hotKeys has the keys on which runs of this node have had conflicts. A new run asks the partition of such a key first. Otherwise
// it would log a Prepare and an abort in all other partitions, only to learn that it has to wait. Keys share slots by their hash.
type hotKeys struct {
	slots [1024]struct {
		hash  uint32
		until Time
	}
	until Time // the expiry of the newest slot
}

func (h *hotKeys) recordConflict(s *Share, until Time) {
	keys := s.Keys()
	for _, key := range keys[:min(len(keys), maxHotKeysPerVote)] {
		hash := crc32.ChecksumIEEE(key)
		slot := &h.slots[hash%uint32(len(h.slots))]
		slot.hash, slot.until = hash, until
	}
	h.until = max(h.until, until)
}

// firstHotShare returns the index of the first share with a hot key, or -1.
func (h *hotKeys) firstHotShare(shares []Share, now Time) int {
	if now >= h.until {
		return -1
	}
	hot := func(key []byte) bool {
		hash := crc32.ChecksumIEEE(key)
		slot := &h.slots[hash%uint32(len(h.slots))]
		return slot.hash == hash && now < slot.until
	}
	return slices.IndexFunc(shares, func(s Share) bool { return slices.ContainsFunc(s.Keys(), hot) })
}
