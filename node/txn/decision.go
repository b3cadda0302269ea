package txn

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/entry"
)

// This file follows a request at its home from the last vote on.

// decideWhenFree decides r once the home's keys are free. During a pause, a later tick calls it again.
func (t *Table) decideWhenFree(r *run) {
	if r.waiter != nil && !r.waiter.left && !r.waiter.granted || !t.mayDecide(r) {
		return
	}
	t.leave(r.waiter) // its turn
	r.waiter = &waiter{
		access: deciding, keys: r.Shares[0].Keys(), age: r.age, until: t.after(waitFor), stored: r.Stored, keepsStored: true,
		serve: func() { t.decide(r) },
		fail: func(result Result) {
			if result.Outcome != Conflict {
				t.refuse(r, 0, result)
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
		t.refuse(r, 0, Result{Outcome: Unavailable, Reason: "the partition is being handed over"})
		return false
	}
	return !r.writes || !t.machine.paused()
}

// decide checks the home's conditions, and logs the entry that commits r (rule 6). All participants have voted for r, and the
// home's keys are free.
func (t *Table) decide(r *run) {
	if !t.mayDecide(r) {
		return
	}
	own := &r.Shares[0]
	result := t.judge(own, r.Stored)
	switch {
	case result.Outcome != OK:
		t.refuse(r, 0, result)
		return
	case !r.writes:
		t.read(r, result)
		return
	case t.machine.decisions >= maxDecisions:
		t.refuse(r, 0, Result{Outcome: Busy, Reason: "too many transactions wait for their other partitions"})
		return
	}
	writes, err := t.log.Writes(own)
	if err != nil {
		t.refuse(r, 0, Result{Outcome: Unavailable, Reason: err.Error()})
		return
	}
	r.slot = t.slots.get()
	e := &entry.Entry{
		Op: entry.OpDecide, Request: r.ID, Attempt: r.Attempt, Idempotency: r.Idempotency, Parts: writes,
		Run: &entry.Run{ID: r.id, Slot: r.slot, Votes: make([]entry.Vote, len(r.participants))},
	}
	for i := range r.participants {
		e.Run.Votes[i] = entry.Vote{Partition: r.participants[i].partition, Seq: r.participants[i].seq}
	}
	knob.Mark("txn.decide")
	t.appendForgetting(e)
	t.EndGuards(own.Checks)
	r.Stored.Release()
	r.seq, r.Shares, r.Stored = e.Seq, nil, nil
	t.machine.decisions++
	t.machine.counters.Committed++
	t.enter(r, decided)
	t.release(r.Reservation)
}

// read completes a transaction without writes. own has the home's states. If they are not applied yet, the participants keep
// their locks until then. Otherwise a client could see a later write there, and afterwards an older state here (rule 12).
func (t *Table) read(r *run, own Result) {
	if !r.fits(own.States) {
		t.refuse(r, 0, Result{Outcome: TooLarge})
		return
	}
	for i := range r.participants {
		own.States = append(own.States, r.participants[i].states...)
	}
	r.result = own
	t.enter(r, reading)
	t.reading = append(t.reading, r)
	t.finishReads()
}

func (t *Table) finishReads() {
	t.reading = slices.DeleteFunc(t.reading, func(r *run) bool {
		if r.state == reading && r.result.Seq <= t.log.Applied() {
			t.machine.counters.Read++
			t.drop(r, r.result)
		}
		return r.state != reading
	})
}

// restoreDecision continues a run that an earlier primary has decided.
func (t *Table) restoreDecision(e *entry.Entry) {
	r := &run{Request: Request{ID: e.Request, Idempotency: e.Idempotency}, id: e.Run.ID, writes: true, seq: e.Seq, slot: e.Run.Slot}
	r.window = t.machine.newWindow()
	for _, v := range e.Run.Votes {
		r.participants = append(r.participants, participant{partition: v.Partition, seq: v.Seq, work: shareWork})
	}
	put(&t.runs, r.id, r)
	t.track(r)
	t.machine.decisions++
	t.commit(r)
}

// commit tells the participants of a decision. It must be applied, so that no failover loses it (rule 6).
func (t *Table) commit(r *run) {
	knob.Mark("txn.commit")
	t.enter(r, committing)
	r.missing = len(r.participants)
	r.window.open, r.window.next = 0, 0
	for i := range r.participants {
		r.participants[i].asked = false
	}
	t.fillWindow(r)
}

func (t *Table) sendCommit(r *run, p *participant) {
	m := t.message(Commit, p.partition, r.id)
	m.Seq = p.seq
	t.host.Send(m)
}

// confirm notes that p has applied its writes. After the last participant, the home answers and may forget r (rule 8).
func (t *Table) confirm(r *run, p *participant) {
	if p.confirmed {
		return
	}
	p.confirmed = true
	r.missing--
	r.window.open -= p.work
	if r.window.next < len(r.participants) {
		r.sentAt = t.host.Now() // tickDecision waits while the window moves
		t.fillWindow(r)
	}
	if r.missing > 0 {
		return
	}
	knob.Mark("txn.answer")
	t.answer(r, Result{Outcome: OK, Seq: r.seq})
	t.untrack(r)
	r.Request, r.participants = Request{}, nil
	t.enter(r, complete)
	t.complete = append(t.complete, r)
	t.forgetIfDue()
}

// tickDecision repeats Commit until every participant has confirmed. Only the client stops waiting.
func (t *Table) tickDecision(r *run) {
	now := t.host.Now()
	if r.Token != nil && now >= r.Deadline {
		reason := "decided, and not yet on every in-sync replica"
		if i := slices.IndexFunc(r.participants, func(p participant) bool { return !p.confirmed }); r.state == committing {
			reason = fmt.Sprintf("committed, and not yet written in partition %d", r.participants[i].partition)
		}
		t.answer(r, Result{Outcome: Unknown, Reason: reason})
	}
	if r.state != committing || now < r.sentAt.add(resendAfter) {
		return
	}
	// Participants that do not answer may fill the window. The others must not keep their locks for that.
	r.sentAt, r.window.next = now, len(r.participants)
	for i := range r.participants {
		if p := &r.participants[i]; !p.asked {
			t.include(r, i)
		} else if !p.confirmed {
			t.sendCommit(r, p)
			if now >= p.heardAt.add(votePatience) {
				t.machine.offline[p.partition] = true
			}
		}
	}
}

// forgetIfDue logs an OpForget for complete decisions that no OpDecide has forgotten in time.
func (t *Table) forgetIfDue() {
	for len(t.complete) > 0 && t.log.Serving() && (t.machine.paused() || t.host.Now() >= t.complete[0].since.add(forgetAfter)) {
		t.appendForgetting(&entry.Entry{Op: entry.OpForget, Run: new(entry.Run)})
	}
}

// appendForgetting logs e, and lets it forget the complete decisions.
func (t *Table) appendForgetting(e *entry.Entry) {
	n := min(len(t.complete), entry.MaxForgotten)
	for _, r := range t.complete[:n] {
		e.Run.Forgotten = append(e.Run.Forgotten, r.slot)
	}
	t.log.Append(e)
	for _, r := range t.complete[:n] {
		r.forgetSeq = e.Seq
	}
	t.forgetting = append(t.forgetting, t.complete[:n]...)
	t.complete = slices.Delete(t.complete, 0, n)
}

// forgotten removes the decisions that the entries up to seq have forgotten.
func (t *Table) forgotten(seq uint64) {
	n := 0
	for ; n < len(t.forgetting) && t.forgetting[n].forgetSeq <= seq; n++ {
		r := t.forgetting[n]
		delete(t.runs, r.id)
		t.slots.put(r.slot)
		t.machine.decisions--
		r.state = ended
	}
	t.forgetting = slices.Delete(t.forgetting, 0, n)
}

// SettledAt reports whether every decision up to entry seq is also forgotten up to there. Only then have all participants
// written their keys for certain (rule 14). seq must not be below the last applied entry.
func (t *Table) SettledAt(seq uint64) bool {
	return !slices.ContainsFunc(t.runOrder, func(r *run) bool {
		return r.state >= decided && r.state != ended && r.seq <= seq && (r.forgetSeq == 0 || r.forgetSeq > seq)
	})
}
