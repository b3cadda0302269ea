package txn

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/ring"
)

// This file follows a request at its home until the decision. decision.go has the rest.

// Request is a client's transaction whose keys belong to several partitions.
type Request struct {
	Token       any             // for Log.Answer
	ID          entry.RequestID // zero if the transaction writes nothing
	Attempt     uint32
	Idempotency *entry.Idempotency // nil: none
	Reservation uint64             // 0: none
	Deadline    Time
	// Shares begins with the home's share. The others are sorted by partition. The states of a Result are in the same order.
	Shares []Share
	Stored Stored // of the home's share; nil: it needs none. The Table releases it
}

type runState uint8

const (
	probing    runState = iota // waits for a sign from participants that were offline
	voting                     // waits for votes
	voted                      // waits for the home's keys, or for the end of a pause
	restarting                 // has given up its locks after a conflict, and waits for its turn
	reading                    // has all states of a transaction without writes, and waits until they are applied
	decided                    // the OpDecide is logged
	committing                 // the OpDecide is applied; waits for confirmations
	complete                   // waits until an entry that forgets it is applied
	ended
)

// run is a request in progress, with its present try. A restart gives it a new id (rule 1).
type run struct {
	Request
	id       entry.RunID
	age      entry.Age
	state    runState
	writes   bool
	giveUpAt Time // for Token
	since    Time // when it entered its state
	sentAt   Time // when it last sent Prepare, Remind or Commit
	patience time.Duration

	participants []participant // in the order of Shares[1:]
	missing      int           // votes or confirmations
	size         ReadSize      // of the states in the votes
	waiter       *waiter       // in the home's queue; nil: none
	window       window
	place        place  // in the queue of a participant
	gate         int    // the index of the only participant that has got its Prepare; -1: no such wait
	result       Result // while reading

	seq, forgetSeq uint64 // of the OpDecide, and of the entry that forgets it; 0: not logged
	slot           uint32
}

// participant is what the home knows of another partition in the present run.
type participant struct {
	partition ring.PartitionID
	seq       uint64 // of its vote; 0: none yet
	states    []entry.State
	confirmed bool
	heardAt   Time
	loggedAt  Time // when logged was set
	work      int  // see windowWork
	asked     bool // it has got the Prepare, or after the decision the Commit
	logged    bool // it has reported that its Prepare is logged
}

// participant returns the index of a partition in r.participants, or -1.
func (r *run) participant(id ring.PartitionID) int {
	i, found := slices.BinarySearchFunc(r.participants, id, func(p participant, id ring.PartitionID) int { return int(p.partition) - int(id) })
	if !found {
		return -1
	}
	return i
}

// TakeOver lets a retry wait for its request, and reports whether that is in progress (rule 1).
func (t *Table) TakeOver(id entry.RequestID, attempt uint32, token any, deadline Time) bool {
	r := t.requests[id]
	if r == nil {
		return false
	}
	t.answer(r, Result{Outcome: Unknown, Reason: "a later attempt of the same request has come"})
	r.Token, r.Attempt, r.Deadline, r.giveUpAt = token, attempt, deadline, t.giveUpAt(deadline)
	return true
}

// InProgress reports whether a request with this idempotency key is running, or is not confirmed by all participants yet.
func (t *Table) InProgress(idempotencyKey []byte) bool {
	return t.idempotent[string(idempotencyKey)] != nil
}

// Begin starts a request that is neither in progress nor in the log. The home's keys must be free. Exactly one call of
// Log.Answer follows for each token.
func (t *Table) Begin(request *Request) {
	r := &run{Request: *request, giveUpAt: t.giveUpAt(request.Deadline), window: t.machine.newWindow()}
	if r.Stored == nil {
		r.Stored = inMemory{}
	}
	bytes, keys := 0, 0
	for i := range r.Shares {
		s := &r.Shares[i]
		r.writes, bytes, keys = r.writes || len(s.Writes) > 0, bytes+s.Bytes(), keys+max(len(s.Writes), len(s.Checks))
	}
	if r.Shares[0].Reads() {
		bytes += MaxReadBytes
	}
	r.patience = votePatience + votePatience*time.Duration(bytes)/bytesPerPatience + votePatience*time.Duration(keys)/keysPerPatience +
		t.machine.slack()
	r.age = entry.Age{Millis: t.host.Millis(), Home: t.id, Number: t.lastRun + 1}
	if r.writes {
		t.extend(r.Reservation, t.after(ReserveFor))
	}
	t.track(r)
	t.host.TickAt(r.giveUpAt)
	switch {
	case r.Reservation != 0 || t.Idle() || !t.obstacleOf(t.homeTurn(r)).blocked:
		t.start(r)
	case !t.hopeless(r):
		t.lastRun++ // no other request gets the same age
		t.enter(r, restarting)
		t.awaitHomeTurn(r)
	}
	t.wake()
}

// track makes retries find r.
func (t *Table) track(r *run) {
	t.runOrder = append(t.runOrder, r)
	if !r.ID.IsZero() {
		put(&t.requests, r.ID, r)
	}
	if r.Idempotency != nil {
		put(&t.idempotent, string(r.Idempotency.Key), r)
	}
	t.activate()
}

func (t *Table) untrack(r *run) {
	if t.requests[r.ID] == r {
		delete(t.requests, r.ID)
	}
	if r.Idempotency != nil && t.idempotent[string(r.Idempotency.Key)] == r {
		delete(t.idempotent, string(r.Idempotency.Key))
	}
}

func (t *Table) enter(r *run, state runState) {
	r.state, r.since, r.sentAt = state, t.host.Now(), t.host.Now()
}

// start begins a new run of r, which holds no locks.
func (t *Table) start(r *run) {
	delete(t.runs, r.id)
	t.lastRun++
	r.id = entry.RunID{Home: t.id, Epoch: t.epoch, Number: t.lastRun}
	put(&t.runs, r.id, r)
	r.participants, r.missing, r.size = make([]participant, len(r.Shares)-1), len(r.Shares)-1, ReadSize{}
	for i := range r.participants {
		r.participants[i] = participant{partition: r.Shares[i+1].Partition, heardAt: t.host.Now(), work: workOf(&r.Shares[i+1])}
	}
	r.gate = -1
	t.enter(r, probing)
	switch {
	case t.hopeless(r):
	case t.needsOffline(r):
		t.remind(r)
	default:
		t.enter(r, voting)
		t.sendFirstPrepares(r)
	}
}

// sendFirstPrepares asks the participants to lock their keys. If r has a hot key and no turn, it asks only the partition of
// that key. The Remind makes that partition answer before its Prepare is committed.
func (t *Table) sendFirstPrepares(r *run) {
	r.window.open, r.window.next = 0, 0
	if r.place.run.Number == 0 && len(r.participants) > 1 {
		r.gate = t.machine.hot.first(r.Shares[1:], t.host.Now())
	}
	if r.gate >= 0 {
		t.include(r, r.gate)
		t.remind(r)
		return
	}
	t.fillWindow(r)
	if i := r.participant(r.place.partition); r.place.run.Number != 0 && !r.participants[i].asked {
		t.include(r, i)
	}
	r.place = place{} // the Prepare takes it
}

// hopeless ends r if one of the home's conditions fails already. That spares the participants their locks.
func (t *Table) hopeless(r *run) bool {
	own := &r.Shares[0]
	if len(own.Checks) == 0 || own.Reads() || !t.log.Serving() || slices.ContainsFunc(own.Checks, t.checksLocked) {
		return false
	}
	if !r.Stored.Ready() || r.Stored.Refusal().Outcome != OK {
		return false
	}
	result := t.log.Judge(own)
	if result.Outcome != OK {
		t.refuse(r, 0, result)
	}
	return result.Outcome != OK
}

func (t *Table) checksLocked(c entry.Check) bool { return t.Locked(c.Key) }

func (t *Table) needsOffline(r *run) bool {
	offline := t.machine.offline
	return len(offline) > 0 && slices.ContainsFunc(r.participants, func(p participant) bool { return offline[p.partition] })
}

func (t *Table) sendPrepare(r *run, i int) {
	m := t.message(Prepare, r.participants[i].partition, r.id)
	m.Share, m.Age, m.Reservation = &r.Shares[i+1], r.age, r.Reservation
	t.host.Send(m)
}

// awaits reports whether r, which is probing or voting, waits for a message from p.
func (t *Table) awaits(r *run, p *participant) bool {
	if r.state == probing {
		return t.machine.offline[p.partition]
	}
	return p.seq == 0 && p.asked
}

func (t *Table) remind(r *run) {
	r.sentAt = t.host.Now()
	for i := range r.participants {
		if p := &r.participants[i]; t.awaits(r, p) {
			t.host.Send(t.message(Remind, p.partition, r.id))
		}
	}
}

// receiveAsHome processes a participant's message.
func (t *Table) receiveAsHome(m *Message) {
	r := t.runs[m.Run]
	holdsLock := m.Kind == Ask || m.Kind == Vote && m.Outcome == OK
	if r == nil || r.state == restarting || r.state == complete {
		switch {
		case !holdsLock && r != nil && r.state == restarting && r.place.run == m.Run && r.place.partition == m.From:
			t.receiveInQueue(r, m)
		case (holdsLock || m.Kind == Free) && t.log.Serving():
			// This run can never commit, or a late Prepare has locked the keys again (rule 9).
			t.log.SendLeased(t.message(Abort, m.From, m.Run), 0)
		}
		return
	}
	i := r.participant(m.From)
	if i < 0 {
		return
	}
	p := &r.participants[i]
	// A participant that has logged its Prepare must commit it in time, so its messages prove progress only for as long
	// as the entry may need on the links to its followers.
	if now := t.host.Now(); !p.logged || r.state != voting {
		p.heardAt, p.loggedAt, p.logged = now, now, m.Kind == Pending && m.Seq != 0
	} else if now < p.loggedAt.add(trickle.Longest(r.Shares[i+1].Bytes())) {
		p.heardAt = now
	}
	switch {
	case r.state == probing && !t.needsOffline(r):
		t.start(r)
	case r.state == voting && p.seq == 0 && p.asked:
		t.receiveBeforeVote(r, i, m)
	case r.state == committing && m.Kind == Confirm:
		t.confirm(r, p)
	case r.state == committing && m.Kind == Ask && p.asked && !p.confirmed:
		t.sendCommit(r, p)
	}
}

// receiveBeforeVote processes a message of participant i, whose vote r lacks.
func (t *Table) receiveBeforeVote(r *run, i int, m *Message) {
	share := &r.Shares[i+1]
	withStates := m.Outcome == ConditionFailed || m.Outcome == OK && !r.writes
	if i == r.gate && (m.Kind == Pending || m.Kind == Vote && m.Outcome == OK) {
		r.gate = -1
		t.fillWindow(r)
	}
	switch {
	case m.Kind == Missing:
		r.participants[i].heardAt, r.participants[i].logged = t.host.Now(), false
		t.sendPrepare(r, i)
	case m.Kind != Vote:
	case m.Outcome == Conflict:
		t.awaitTurn(r, share)
	case withStates && len(m.States) != len(share.Checks): // a new primary has taken over the lock
		t.restart(r, t.id)
		t.start(r)
	case m.Outcome != OK:
		t.refuse(r, i+1, Result{Outcome: m.Outcome, Reason: m.Reason, States: m.States})
	case !r.fits(m.States):
		t.refuse(r, i+1, Result{Outcome: TooLarge})
	default:
		r.participants[i].seq, r.participants[i].states = m.Seq, m.States
		r.missing--
		r.window.open -= r.participants[i].work
		t.fillWindow(r)
		if r.missing == 0 {
			t.enter(r, voted)
			t.decideWhenFree(r)
		}
	}
}

// fits counts states that r has read, and reports whether all of them fit into the answer.
func (r *run) fits(states []entry.State) bool {
	for i := range states {
		if !r.size.Add(&states[i]) {
			return false
		}
	}
	return true
}

// restart gives up the locks of r after a conflict in a partition. That partition gets no Abort, because it has no lock and
// is to send Free.
func (t *Table) restart(r *run, conflict ring.PartitionID) {
	t.machine.counters.Restarts++
	t.abort(r, conflict, 0)
	t.leave(r.waiter)
	t.enter(r, restarting)
}

// abort tells all participants but one that the present run will never be decided. It must not be decided yet (rule 6).
// They also end the given reservation.
func (t *Table) abort(r *run, except ring.PartitionID, reservation uint64) {
	if reservation == 0 && (r.state == probing || r.state == restarting) {
		return
	}
	for i := range r.participants {
		if p := &r.participants[i]; p.partition != except && (p.asked || reservation != 0) {
			m := t.message(Abort, p.partition, r.id)
			m.Reservation = reservation
			t.host.Send(m)
		}
	}
}

// refuse ends an undecided request. If the result has states, they belong to the share with this index.
func (t *Table) refuse(r *run, share int, result Result) {
	if result.Outcome == ConditionFailed {
		t.machine.counters.ConditionFailed++
		var all []entry.State
		for i := range r.Shares {
			if i == share {
				all = append(all, result.States...)
			} else {
				all = append(all, slices.Repeat([]entry.State{{Skipped: true}}, len(r.Shares[i].Checks))...)
			}
		}
		result.States = all
	} else {
		t.machine.counters.Refused++
	}
	t.drop(r, result)
}

// drop answers an undecided request, and releases everything that it holds.
func (t *Table) drop(r *run, result Result) {
	reservation := r.Reservation
	if r.Shares[0].Reads() {
		reservation = 0 // the write is still to come
	}
	t.abort(r, t.id, reservation)
	t.answer(r, result)
	t.leave(r.waiter)
	t.leavePlace(r)
	r.Stored.Release()
	t.release(reservation)
	t.untrack(r)
	delete(t.runs, r.id)
	*r = run{state: ended}
}

func (t *Table) answer(r *run, result Result) {
	if r.Token != nil {
		t.log.Answer(r.Token, r.Deadline, result)
		r.Token = nil
	}
}

// closeRun answers r when this node loses the partition.
func (t *Table) closeRun(r *run) {
	switch {
	case r.state == ended:
	case r.state < decided:
		t.refuse(r, 0, Result{Outcome: NotPrimary})
	default:
		t.machine.decisions--
		t.answer(r, Result{Outcome: Unknown, Reason: "the primary lost its role"})
	}
}

// tickRun repeats the messages of r, and ends it if its time is over.
func (t *Table) tickRun(r *run) {
	now := t.host.Now()
	switch {
	case r.state == ended:
		return
	case r.state >= decided:
		t.tickDecision(r)
		return
	case now >= r.giveUpAt:
		t.refuse(r, 0, Result{Outcome: Unavailable, Reason: t.waitsFor(r)})
		return
	}
	t.host.TickAt(r.giveUpAt)
	due := now >= r.sentAt.add(resendAfter)
	switch {
	case r.state == voted:
		t.decideWhenFree(r)
	case r.state == restarting:
		t.keepPlace(r)
	case r.state == probing && !t.needsOffline(r):
		t.start(r)
	case r.state > voting:
	case t.noticeOffline(r):
		t.refuse(r, 0, Result{Outcome: Unavailable, Reason: t.waitsFor(r)})
	case due:
		t.remind(r)
	}
}

// linkedHost is a Host that knows its links.
type linkedHost interface {
	// Crossing reports whether messages to or from a partition's primary wait for a link that makes progress.
	Crossing(ring.PartitionID) bool
}

// noticeOffline reports whether r has waited too long for a participant, and marks each such one as offline.
func (t *Table) noticeOffline(r *run) (found bool) {
	for i := range r.participants {
		p := &r.participants[i]
		if links, ok := t.host.(linkedHost); ok && t.awaits(r, p) && !p.logged && links.Crossing(p.partition) {
			p.heardAt = t.host.Now()
		}
		if t.awaits(r, p) && t.host.Now() >= p.heardAt.add(r.patience) {
			t.machine.offline[p.partition], found = true, true
		}
	}
	return found
}

// waitsFor says why an undecided run has not ended.
func (t *Table) waitsFor(r *run) string {
	if r.state > voting {
		return "the transaction did not get its keys in time"
	}
	var slowest *participant
	for i := range r.participants {
		if p := &r.participants[i]; t.awaits(r, p) && (slowest == nil || p.heardAt < slowest.heardAt) {
			slowest = p
		}
	}
	if slowest == nil {
		return "a partition of the transaction did not answer in time"
	}
	return fmt.Sprintf("partition %d has a key of the transaction, and did not answer in time", slowest.partition)
}
