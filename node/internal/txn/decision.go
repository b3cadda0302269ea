package txn

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
)

// This file follows a request at its home from the last vote on.

// decideWhenFree decides r once the home's keys are free. During a pause, a later tick calls it again.
func (t *Table) decideWhenFree(r *run) {
	if r.waiter != nil && !r.waiter.dequeued && !r.waiter.turnGranted || !t.mayDecide(r) {
		return
	}
	t.cancelWait(r.waiter) // its turn
	r.waiter = &waiter{
		access: accessDecide, keys: r.Shares[0].Keys(), age: r.age, deadline: t.deadlineAfter(lockWaitTimeout), stored: r.Stored, runOwnsStored: true,
		serve: func() { t.decide(r) },
		fail: func(result Result) {
			if result.Outcome != Conflict {
				t.refuseRun(r, 0, result)
				return
			}
			t.restart(r, t.id)
			t.awaitHomeTurn(r)
		},
	}
	t.acquire(r.waiter)
}

// mayDecide reports whether r may be decided now. During a handover, it ends r. The successor would not know the run, and a slow
// handover would keep its keys locked in other partitions.
func (t *Table) mayDecide(r *run) bool {
	if !t.log.Serving() {
		t.refuseRun(r, 0, Result{Outcome: Unavailable, Reason: "the partition is being handed over"})
		return false
	}
	return !r.hasWrites || !t.machine.paused()
}

// decide checks the home's conditions, and logs the entry that commits r (rule 6). All participants have voted for r, and the
// home's keys are free.
func (t *Table) decide(r *run) {
	if !t.mayDecide(r) {
		return
	}
	own := &r.Shares[0]
	result := t.evaluateShare(own, r.Stored)
	switch {
	case result.Outcome != OK:
		t.refuseRun(r, 0, result)
		return
	case !r.hasWrites:
		t.completeReadOnly(r, result)
		return
	case t.machine.openDecisions >= maxDecisions:
		t.refuseRun(r, 0, Result{Outcome: Busy, Reason: "too many transactions wait for their other partitions"})
		return
	}
	writes, err := t.log.Writes(own)
	if err != nil {
		t.refuseRun(r, 0, Result{Outcome: Unavailable, Reason: err.Error()})
		return
	}
	r.slot = t.slots.allocate()
	e := &entry.Entry{
		Op: entry.OpDecide, Request: r.ID, Attempt: r.Attempt, Idempotency: r.Idempotency, Parts: writes,
		Run: &entry.Run{ID: r.id, Slot: r.slot, Votes: make([]entry.Vote, len(r.participants))},
	}
	for i := range r.participants {
		e.Run.Votes[i] = entry.Vote{Partition: r.participants[i].partition, Seq: r.participants[i].voteSeq}
	}
	knob.Mark("txn.decide")
	t.appendAndForgetDecisions(e)
	t.EndGuards(own.Checks)
	r.Stored.Release()
	r.decideSeq, r.Shares, r.Stored = e.Seq, nil, nil
	t.machine.openDecisions++
	t.machine.counters.Committed++
	t.setState(r, stateDecided)
	t.releaseReservation(r.Reservation)
}

// completeReadOnly completes a transaction without writes. own has the home's states. If they are not applied yet, the participants keep
// their locks until then. Otherwise a client could see a later write there, and afterwards an older state here (rule 12).
func (t *Table) completeReadOnly(r *run, own Result) {
	if !r.addWithinReadLimit(own.States) {
		t.refuseRun(r, 0, Result{Outcome: TooLarge})
		return
	}
	for i := range r.participants {
		own.States = append(own.States, r.participants[i].states...)
	}
	r.result = own
	t.setState(r, stateReading)
	t.readingRuns = append(t.readingRuns, r)
	t.finishReads()
}

func (t *Table) finishReads() {
	t.readingRuns = slices.DeleteFunc(t.readingRuns, func(r *run) bool {
		if r.state == stateReading && r.result.Seq <= t.log.Applied() {
			t.machine.counters.Read++
			t.endUndecidedRun(r, r.result)
		}
		return r.state != stateReading
	})
}

// restoreDecision continues a run that an earlier primary has decided.
func (t *Table) restoreDecision(e *entry.Entry) {
	r := &run{Request: Request{ID: e.Request, Idempotency: e.Idempotency}, id: e.Run.ID, hasWrites: true, decideSeq: e.Seq, slot: e.Run.Slot}
	r.window = t.machine.newWindow()
	for _, v := range e.Run.Votes {
		r.participants = append(r.participants, participant{partition: v.Partition, voteSeq: v.Seq, cost: costPerShare})
	}
	putInMap(&t.runs, r.id, r)
	t.trackRun(r)
	t.machine.openDecisions++
	t.beginCommit(r)
}

// beginCommit tells the participants of a decision. It must be applied, so that no failover loses it (rule 6).
func (t *Table) beginCommit(r *run) {
	knob.Mark("txn.commit")
	t.setState(r, stateCommitting)
	r.missingReplies = len(r.participants)
	r.window.inFlightCost, r.window.nextParticipant = 0, 0
	for i := range r.participants {
		r.participants[i].requestSent = false
	}
	t.fillWindow(r)
}

func (t *Table) sendCommit(r *run, p *participant) {
	m := t.newMessage(Commit, p.partition, r.id)
	m.Seq = p.voteSeq
	t.host.Send(m)
}

// receiveConfirm records that p has applied its writes. After the last participant, the home answers and may forget r
// (rule 8).
func (t *Table) receiveConfirm(r *run, p *participant) {
	if p.confirmed {
		return
	}
	p.confirmed = true
	r.missingReplies--
	r.window.inFlightCost -= p.cost
	if r.window.nextParticipant < len(r.participants) {
		r.sentAt = t.host.Now() // tickDecision waits while the window moves
		t.fillWindow(r)
	}
	if r.missingReplies > 0 {
		return
	}
	knob.Mark("txn.answer")
	t.answer(r, Result{Outcome: OK, Seq: r.decideSeq})
	t.untrackRun(r)
	r.Request, r.participants = Request{}, nil
	t.setState(r, stateComplete)
	t.completedRuns = append(t.completedRuns, r)
	t.forgetIfDue()
}

// tickDecision repeats Commit until every participant has confirmed. Only the client stops waiting.
func (t *Table) tickDecision(r *run) {
	now := t.host.Now()
	if r.Token != nil && now >= r.Deadline {
		reason := "decided, and not yet on every in-sync replica"
		if i := slices.IndexFunc(r.participants, func(p participant) bool { return !p.confirmed }); r.state == stateCommitting {
			reason = fmt.Sprintf("committed, and not yet written in partition %d", r.participants[i].partition)
		}
		t.answer(r, Result{Outcome: Unknown, Reason: reason})
	}
	if r.state != stateCommitting || now < r.sentAt.add(resendInterval) {
		return
	}
	// Participants that do not answer may fill the window. The others must not keep their locks for that.
	r.sentAt, r.window.nextParticipant = now, len(r.participants)
	for i := range r.participants {
		if p := &r.participants[i]; !p.requestSent {
			t.sendToParticipant(r, i)
		} else if !p.confirmed {
			t.sendCommit(r, p)
			if now >= p.lastHeardAt.add(baseVoteTimeout) {
				t.machine.offlinePartitions[p.partition] = true
			}
		}
	}
}

// forgetIfDue logs an OpForget for complete decisions that no OpDecide has forgotten in time.
func (t *Table) forgetIfDue() {
	for len(t.completedRuns) > 0 && t.log.Serving() && (t.machine.paused() || t.host.Now() >= t.completedRuns[0].stateEnteredAt.add(forgetDelay)) {
		t.appendAndForgetDecisions(&entry.Entry{Op: entry.OpForget, Run: new(entry.Run)})
	}
}

// appendAndForgetDecisions logs e, and lets it forget the complete decisions.
func (t *Table) appendAndForgetDecisions(e *entry.Entry) {
	n := min(len(t.completedRuns), entry.MaxForgotten)
	for _, r := range t.completedRuns[:n] {
		e.Run.Forgotten = append(e.Run.Forgotten, r.slot)
	}
	t.log.Append(e)
	for _, r := range t.completedRuns[:n] {
		r.forgetSeq = e.Seq
	}
	t.forgettingRuns = append(t.forgettingRuns, t.completedRuns[:n]...)
	t.completedRuns = slices.Delete(t.completedRuns, 0, n)
}

// removeForgotten removes the decisions that the entries up to seq have forgotten.
func (t *Table) removeForgotten(seq uint64) {
	n := 0
	for ; n < len(t.forgettingRuns) && t.forgettingRuns[n].forgetSeq <= seq; n++ {
		r := t.forgettingRuns[n]
		delete(t.runs, r.id)
		t.slots.release(r.slot)
		t.machine.openDecisions--
		r.state = stateEnded
	}
	t.forgettingRuns = slices.Delete(t.forgettingRuns, 0, n)
}

// SettledAt reports whether every decision up to entry seq is also forgotten up to there. Only then have all participants
// written their keys for certain (rule 14). seq must not be below the last applied entry.
func (t *Table) SettledAt(seq uint64) bool {
	return !slices.ContainsFunc(t.runOrder, func(r *run) bool {
		return r.state >= stateDecided && r.state != stateEnded && r.decideSeq <= seq && (r.forgetSeq == 0 || r.forgetSeq > seq)
	})
}

// FirstUnconfirmedAt returns the first entry up to seq with a decision that a participant has not confirmed, or 0.
// Unlike SettledAt, it does not wait for forgetDelay, and so speaks only of later positions of the participants.
func (t *Table) FirstUnconfirmedAt(seq uint64) (first uint64) {
	for _, r := range t.runOrder {
		awaitsConfirm := r.state == stateDecided || r.state == stateCommitting
		if awaitsConfirm && r.decideSeq <= seq && (first == 0 || r.decideSeq < first) {
			first = r.decideSeq
		}
	}
	return first
}
