package txn

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// This file follows a request at its home until the decision. decision.go has the rest.

// Request is a client's transaction whose keys belong to several partitions.
type Request struct {
	Token       any             // passed to Log.Answer
	ID          entry.RequestID // zero if the transaction writes nothing
	Attempt     uint32
	Idempotency *entry.Idempotency // nil: none
	Reservation uint64             // 0: none
	Deadline    Time
	// Shares begins with the home's share. The others are sorted by partition. The states of a Result are in the same order.
	Shares []Share
	Stored Stored // the states of the home's share; nil: it needs none. The Table releases it
}

type runState uint8

const (
	stateProbing    runState = iota // waits for a sign from participants that were offline
	stateVoting                     // waits for votes
	stateVoted                      // waits for the home's keys, or for the end of a pause
	stateRestarting                 // has given up its locks after a conflict, and waits for its turn
	stateReading                    // has all states of a transaction without writes, and waits until they are applied
	stateDecided                    // the OpDecide is logged
	stateCommitting                 // the OpDecide is applied; waits for confirmations
	stateComplete                   // waits until an entry that forgets it is applied
	stateEnded
)

// run is a request in progress, with its present try. A restart gives it a new id (rule 1).
type run struct {
	Request
	id             entry.RunID
	age            entry.Age
	state          runState
	hasWrites      bool
	giveUpAt       Time // when Token gets a refusal
	stateEnteredAt Time
	sentAt         Time // when it last sent Prepare, Remind or Commit
	voteTimeout    time.Duration

	participants   []participant // ordered like Shares[1:]
	missingReplies int           // votes or confirmations
	readSize       ReadSize      // size of the states in the votes
	waiter         *waiter       // its place in the home's queue; nil: none
	window         window
	ticket         queueTicket // its place in the queue of a participant
	hotParticipant int         // the index of the only participant that has got its Prepare; -1: no such wait
	result         Result      // set in stateReading

	decideSeq, forgetSeq uint64 // the OpDecide, and the entry that forgets it; 0: not logged
	slot                 uint32
}

// participant is what the home knows of another partition in the present run.
type participant struct {
	partition     ring.PartitionID
	voteSeq       uint64 // 0: it has not voted yet
	states        []entry.State
	confirmed     bool
	lastHeardAt   Time
	loggedAt      Time // when prepareLogged was set
	cost          int  // see baseWindowCost
	requestSent   bool // it has got the Prepare, or after the decision the Commit
	prepareLogged bool // it has reported that its Prepare is logged
}

// participantIndex returns the index of a partition in r.participants, or -1.
func (r *run) participantIndex(id ring.PartitionID) int {
	i, found := slices.BinarySearchFunc(r.participants, id, func(p participant, id ring.PartitionID) int { return int(p.partition) - int(id) })
	if !found {
		return -1
	}
	return i
}

// TakeOver lets a retry wait for its request, and reports whether that is in progress (rule 1).
func (t *Table) TakeOver(id entry.RequestID, attempt uint32, token any, deadline Time) bool {
	r := t.runByRequestID[id]
	if r == nil {
		return false
	}
	t.answer(r, Result{Outcome: Unknown, Reason: "a later attempt of the same request has come"})
	r.Token, r.Attempt, r.Deadline, r.giveUpAt = token, attempt, deadline, t.giveUpAt(deadline)
	return true
}

// InProgress reports whether a request with this idempotency key is running, or is not confirmed by all participants yet.
func (t *Table) InProgress(idempotencyKey []byte) bool {
	return t.runByIdempotencyKey[string(idempotencyKey)] != nil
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
		r.hasWrites, bytes, keys = r.hasWrites || len(s.Writes) > 0, bytes+s.Bytes(), keys+max(len(s.Writes), len(s.Checks))
	}
	if r.Shares[0].Reads() {
		bytes += MaxReadBytes
	}
	r.voteTimeout = baseVoteTimeout + baseVoteTimeout*time.Duration(bytes)/bytesPerVoteTimeout + baseVoteTimeout*time.Duration(keys)/keysPerVoteTimeout +
		t.machine.timeoutSlack()
	r.age = entry.Age{Millis: t.host.Millis(), Home: t.id, Number: t.lastRunNumber + 1}
	if r.hasWrites {
		t.extendReservation(r.Reservation, t.deadlineAfter(ReserveFor))
	}
	t.trackRun(r)
	t.host.TickAt(r.giveUpAt)
	switch {
	case r.Reservation != 0 || t.Idle() || !t.blockerOf(t.newHomeWaiter(r)).blocked:
		t.startRun(r)
	case !t.refuseIfHomeCheckFails(r):
		t.lastRunNumber++ // no other request gets the same age
		t.setState(r, stateRestarting)
		t.awaitHomeTurn(r)
	}
	t.wakeWaiters()
}

// trackRun makes retries find r.
func (t *Table) trackRun(r *run) {
	t.runOrder = append(t.runOrder, r)
	if !r.ID.IsZero() {
		putInMap(&t.runByRequestID, r.ID, r)
	}
	if r.Idempotency != nil {
		putInMap(&t.runByIdempotencyKey, string(r.Idempotency.Key), r)
	}
	t.activate()
}

func (t *Table) untrackRun(r *run) {
	if t.runByRequestID[r.ID] == r {
		delete(t.runByRequestID, r.ID)
	}
	if r.Idempotency != nil && t.runByIdempotencyKey[string(r.Idempotency.Key)] == r {
		delete(t.runByIdempotencyKey, string(r.Idempotency.Key))
	}
}

func (t *Table) setState(r *run, state runState) {
	r.state, r.stateEnteredAt, r.sentAt = state, t.host.Now(), t.host.Now()
}

// startRun begins a new run of r, which holds no locks.
func (t *Table) startRun(r *run) {
	delete(t.runs, r.id)
	t.lastRunNumber++
	r.id = entry.RunID{Home: t.id, Epoch: t.epoch, Number: t.lastRunNumber}
	putInMap(&t.runs, r.id, r)
	r.participants, r.missingReplies, r.readSize = make([]participant, len(r.Shares)-1), len(r.Shares)-1, ReadSize{}
	for i := range r.participants {
		r.participants[i] = participant{partition: r.Shares[i+1].Partition, lastHeardAt: t.host.Now(), cost: shareCost(&r.Shares[i+1])}
	}
	r.hotParticipant = -1
	t.setState(r, stateProbing)
	switch {
	case t.refuseIfHomeCheckFails(r):
	case t.hasOfflineParticipant(r):
		t.sendReminders(r)
	default:
		t.setState(r, stateVoting)
		t.sendFirstPrepares(r)
	}
}

// sendFirstPrepares asks the participants to lock their keys. If r has a hot key and no turn, it asks only the partition of
// that key. The Remind makes that partition answer before its Prepare is committed.
func (t *Table) sendFirstPrepares(r *run) {
	r.window.inFlightCost, r.window.nextParticipant = 0, 0
	if r.ticket.run.Number == 0 && len(r.participants) > 1 {
		r.hotParticipant = t.machine.hotKeys.firstHotShare(r.Shares[1:], t.host.Now())
	}
	if r.hotParticipant >= 0 {
		t.sendToParticipant(r, r.hotParticipant)
		t.sendReminders(r)
		return
	}
	t.fillWindow(r)
	if i := r.participantIndex(r.ticket.partition); r.ticket.run.Number != 0 && !r.participants[i].requestSent {
		t.sendToParticipant(r, i)
	}
	r.ticket = queueTicket{} // the Prepare takes it
}

// refuseIfHomeCheckFails ends r if one of the home's conditions fails already. That spares the participants their locks.
func (t *Table) refuseIfHomeCheckFails(r *run) bool {
	own := &r.Shares[0]
	if len(own.Checks) == 0 || own.Reads() || !t.log.Serving() || slices.ContainsFunc(own.Checks, t.isCheckedKeyLocked) {
		return false
	}
	if !r.Stored.Ready() || r.Stored.Refusal().Outcome != OK {
		return false
	}
	result := t.log.Judge(own)
	if result.Outcome != OK {
		t.refuseRun(r, 0, result)
	}
	return result.Outcome != OK
}

func (t *Table) isCheckedKeyLocked(c entry.Check) bool { return t.Locked(c.Key) }

func (t *Table) hasOfflineParticipant(r *run) bool {
	offline := t.machine.offlinePartitions
	return len(offline) > 0 && slices.ContainsFunc(r.participants, func(p participant) bool { return offline[p.partition] })
}

func (t *Table) sendPrepare(r *run, i int) {
	m := t.newMessage(Prepare, r.participants[i].partition, r.id)
	m.Share, m.Age, m.Reservation = &r.Shares[i+1], r.age, r.Reservation
	t.host.Send(m)
}

// awaitsReplyFrom reports whether r, which is probing or voting, waits for a message from p.
func (t *Table) awaitsReplyFrom(r *run, p *participant) bool {
	if r.state == stateProbing {
		return t.machine.offlinePartitions[p.partition]
	}
	return p.voteSeq == 0 && p.requestSent
}

func (t *Table) sendReminders(r *run) {
	r.sentAt = t.host.Now()
	for i := range r.participants {
		if p := &r.participants[i]; t.awaitsReplyFrom(r, p) {
			t.host.Send(t.newMessage(Remind, p.partition, r.id))
		}
	}
}

// receiveAsHome processes a participant's message.
func (t *Table) receiveAsHome(m *Message) {
	r := t.runs[m.Run]
	holdsLock := m.Kind == Ask || m.Kind == Vote && m.Outcome == OK
	if r == nil || r.state == stateRestarting || r.state == stateComplete {
		switch {
		case !holdsLock && r != nil && r.state == stateRestarting && r.ticket.run == m.Run && r.ticket.partition == m.From:
			t.receiveWhileQueued(r, m)
		case (holdsLock || m.Kind == Free) && t.log.Serving():
			// This run can never commit, or a late Prepare has locked the keys again (rule 9).
			t.log.SendLeased(t.newMessage(Abort, m.From, m.Run), 0)
		}
		return
	}
	i := r.participantIndex(m.From)
	if i < 0 {
		return
	}
	p := &r.participants[i]
	// A participant that has logged its Prepare must commit it in time, so its messages prove progress only for as long
	// as the entry may need on the links to its followers.
	if now := t.host.Now(); !p.prepareLogged || r.state != stateVoting {
		p.lastHeardAt, p.loggedAt, p.prepareLogged = now, now, m.Kind == Pending && m.Seq != 0
	} else if now < p.loggedAt.add(trickle.MaxTransferTime(r.Shares[i+1].Bytes())) {
		p.lastHeardAt = now
	}
	switch {
	case r.state == stateProbing && !t.hasOfflineParticipant(r):
		t.startRun(r)
	case r.state == stateVoting && p.voteSeq == 0 && p.requestSent:
		t.receiveBeforeVote(r, i, m)
	case r.state == stateCommitting && m.Kind == Confirm:
		t.receiveConfirm(r, p)
	case r.state == stateCommitting && m.Kind == Ask && p.requestSent && !p.confirmed:
		t.sendCommit(r, p)
	}
}

// receiveBeforeVote processes a message of participant i, whose vote r lacks.
func (t *Table) receiveBeforeVote(r *run, i int, m *Message) {
	share := &r.Shares[i+1]
	withStates := m.Outcome == ConditionFailed || m.Outcome == OK && !r.hasWrites
	if i == r.hotParticipant && (m.Kind == Pending || m.Kind == Vote && m.Outcome == OK) {
		r.hotParticipant = -1
		t.fillWindow(r)
	}
	switch {
	case m.Kind == Missing:
		r.participants[i].lastHeardAt, r.participants[i].prepareLogged = t.host.Now(), false
		t.sendPrepare(r, i)
	case m.Kind != Vote:
	case m.Outcome == Conflict:
		t.awaitTurn(r, share)
	case withStates && len(m.States) != len(share.Checks): // a new primary has taken over the lock
		t.restart(r, t.id)
		t.startRun(r)
	case m.Outcome != OK:
		t.refuseRun(r, i+1, Result{Outcome: m.Outcome, Reason: m.Reason, States: m.States})
	case !r.addWithinReadLimit(m.States):
		t.refuseRun(r, i+1, Result{Outcome: TooLarge})
	default:
		r.participants[i].voteSeq, r.participants[i].states = m.Seq, m.States
		r.missingReplies--
		r.window.inFlightCost -= r.participants[i].cost
		t.fillWindow(r)
		if r.missingReplies == 0 {
			t.setState(r, stateVoted)
			t.decideWhenFree(r)
		}
	}
}

// addWithinReadLimit counts states that r has read, and reports whether all of them fit into the answer.
func (r *run) addWithinReadLimit(states []entry.State) bool {
	for i := range states {
		if !r.readSize.Add(&states[i]) {
			return false
		}
	}
	return true
}

// restart gives up the locks of r after a conflict in a partition. That partition gets no Abort, because it has no lock and
// is to send Free.
func (t *Table) restart(r *run, conflict ring.PartitionID) {
	t.machine.counters.Restarts++
	t.sendAborts(r, conflict, 0)
	t.cancelWait(r.waiter)
	t.setState(r, stateRestarting)
}

// sendAborts tells all participants but one that the present run will never be decided. It must not be decided yet (rule 6).
// They also end the given reservation.
func (t *Table) sendAborts(r *run, except ring.PartitionID, reservation uint64) {
	if reservation == 0 && (r.state == stateProbing || r.state == stateRestarting) {
		return
	}
	for i := range r.participants {
		if p := &r.participants[i]; p.partition != except && (p.requestSent || reservation != 0) {
			m := t.newMessage(Abort, p.partition, r.id)
			m.Reservation = reservation
			t.host.Send(m)
		}
	}
}

// refuseRun ends an undecided request. If the result has states, they belong to the share with this index.
func (t *Table) refuseRun(r *run, share int, result Result) {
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
	t.endUndecidedRun(r, result)
}

// endUndecidedRun answers an undecided request, and releases everything that it holds.
func (t *Table) endUndecidedRun(r *run, result Result) {
	reservation := r.Reservation
	if r.Shares[0].Reads() {
		reservation = 0 // the write is still to come
	}
	t.sendAborts(r, t.id, reservation)
	t.answer(r, result)
	t.cancelWait(r.waiter)
	t.cancelTicket(r)
	r.Stored.Release()
	t.releaseReservation(reservation)
	t.untrackRun(r)
	delete(t.runs, r.id)
	*r = run{state: stateEnded}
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
	case r.state == stateEnded:
	case r.state < stateDecided:
		t.refuseRun(r, 0, Result{Outcome: NotPrimary})
	default:
		t.machine.openDecisions--
		t.answer(r, Result{Outcome: Unknown, Reason: "the primary lost its role"})
	}
}

// tickRun repeats the messages of r, and ends it if its time is over.
func (t *Table) tickRun(r *run) {
	now := t.host.Now()
	switch {
	case r.state == stateEnded:
		return
	case r.state >= stateDecided:
		t.tickDecision(r)
		return
	case now >= r.giveUpAt:
		t.refuseRun(r, 0, Result{Outcome: Unavailable, Reason: t.timeoutReason(r)})
		return
	}
	t.host.TickAt(r.giveUpAt)
	due := now >= r.sentAt.add(resendInterval)
	switch {
	case r.state == stateVoted:
		t.decideWhenFree(r)
	case r.state == stateRestarting:
		t.renewTicket(r)
	case r.state == stateProbing && !t.hasOfflineParticipant(r):
		t.startRun(r)
	case r.state > stateVoting:
	case t.detectOffline(r):
		t.refuseRun(r, 0, Result{Outcome: Unavailable, Reason: t.timeoutReason(r)})
	case due:
		t.sendReminders(r)
	}
}

// linkedHost is a Host that knows its links.
type linkedHost interface {
	// Crossing reports whether messages to or from a partition's primary wait for a link that makes progress.
	Crossing(ring.PartitionID) bool
}

// detectOffline reports whether r has waited too long for a participant, and marks each such one as offline.
func (t *Table) detectOffline(r *run) (found bool) {
	for i := range r.participants {
		p := &r.participants[i]
		if links, ok := t.host.(linkedHost); ok && t.awaitsReplyFrom(r, p) && !p.prepareLogged && links.Crossing(p.partition) {
			p.lastHeardAt = t.host.Now()
		}
		if t.awaitsReplyFrom(r, p) && t.host.Now() >= p.lastHeardAt.add(r.voteTimeout) {
			t.machine.offlinePartitions[p.partition], found = true, true
		}
	}
	return found
}

// timeoutReason says why an undecided run has not ended.
func (t *Table) timeoutReason(r *run) string {
	if r.state > stateVoting {
		return "the transaction did not get its keys in time"
	}
	var slowest *participant
	for i := range r.participants {
		if p := &r.participants[i]; t.awaitsReplyFrom(r, p) && (slowest == nil || p.lastHeardAt < slowest.lastHeardAt) {
			slowest = p
		}
	}
	if slowest == nil {
		return "a partition of the transaction did not answer in time"
	}
	return fmt.Sprintf("partition %d has a key of the transaction, and did not answer in time", slowest.partition)
}
