package replica

import (
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
)

// A request waits in the queue of its partition's txn.Table until its keys are free and its stored states are ready.

// queuedRequest is a request in that queue: a *Propose, a *Read or an *Expire.
type queuedRequest struct {
	event   Event
	readSet *readSet
}

// serveOrEnqueue serves a request now, or leaves it to the table. It reports whether the request waits.
func (l *partitionLog) serveOrEnqueue(ev Event, n *readSet, w *txn.Waiter) bool {
	w.Request, w.Stored = &queuedRequest{ev, n}, n
	if l.p.txnTable.Wait(w) {
		return true
	}
	l.Serve(w.Request)
	n.Release()
	return false
}

func (l *partitionLog) queueProposal(ev *Propose) {
	w := txn.Waiter{Token: ev.Token, Access: txn.Read, Reservation: ev.Reservation, Deadline: txn.Time(ev.Deadline)}
	switch {
	case ev.mayWrite():
		w.Access = txn.Write
	case ev.reservesKeys():
		w.Access = txn.Reserve
	}
	if e := ev.Entry; e.Op != entry.OpTransaction {
		w.Keys, w.Bytes = [][]byte{e.Key}, len(e.Key)+len(e.Value)
	} else {
		own := ev.localShare()
		w.Keys, w.Bytes = own.Keys(), own.Bytes()
		for i := range ev.Others {
			w.Bytes += ev.Others[i].Bytes()
		}
	}
	n := l.c.newReadSet(l.p)
	n.addProposal(ev)
	ev.Ahead = nil // the pins have replaced it
	if l.serveOrEnqueue(ev, n, &w) && w.Blocked && len(w.Keys) == 1 && len(ev.Others) == 0 {
		ev.Parked = true
	}
}

// queueRead handles a read whose value the caller cannot use. The key has expired, is locked, or may have been locked when the
// caller read it.
func (l *partitionLog) queueRead(ev *Read) {
	ev.Result = ReadWaits
	kept := *ev // the caller uses ev again
	n := l.c.newReadSet(l.p)
	n.pinState(pinKey{key: string(ev.Key)}, detailFull, nil)
	l.serveOrEnqueue(&kept, n, &txn.Waiter{Token: ev.Token, Keys: [][]byte{ev.Key}, Bytes: len(ev.Key), Deadline: txn.Time(ev.Deadline)})
}

// queueExpire reads expired keys again. It waits for no lock. If the table drops the request, the next search finds the keys.
func (l *partitionLog) queueExpire(ev *Expire) {
	n := l.c.newReadSet(l.p)
	for _, k := range ev.Keys {
		n.pinState(pinKey{key: string(k.Key)}, detailMetadata, nil)
	}
	if l.serveOrEnqueue(ev, n, &txn.Waiter{Deadline: txn.Time(l.c.now.add(expiryRetryDelay))}) {
		l.p.scheduleExpirySearch(l.c.nowMillis(), expiryRetryDelay)
	}
}

// Serve processes a request from the queue. The partition may have a new epoch by now, or be in a handover.
func (l *partitionLog) Serve(request any) {
	c, p, q := l.c, l.p, request.(*queuedRequest)
	switch ev := q.event.(type) {
	case *Propose:
		switch {
		case c.deferOrRefuse(p, ev):
		case q.readSet.err != nil:
			l.failProposal(ev, q.readSet)
		default:
			c.evaluateProposal(p, ev)
		}
	case *Read:
		switch a, refused := c.routingRefusal(p, ev.Epoch); {
		case refused:
			a.Token = ev.Token
			c.answer(a)
		case q.readSet.err != nil:
			c.answerWithCommitted(p, q.readSet.failureAnswer(ev.Token))
		default:
			l.readAgain(ev)
		}
	case *Expire:
		c.logExpiries(p, ev)
	}
}

// failProposal answers a proposal whose states could not be read. A retry of a logged request needs none.
func (l *partitionLog) failProposal(ev *Propose, n *readSet) {
	if !l.c.deduplicate(l.p, ev) {
		l.c.answerWithCommitted(l.p, n.failureAnswer(ev.Token))
	}
	if ev.Reservation != 0 {
		l.updateReservation(ev)
	}
}

// readAgain answers a read with the newest state of a key that is not locked. If the key has expired, the answer waits until
// its removal is committed.
func (l *partitionLog) readAgain(ev *Read) {
	c, p := l.c, l.p
	s, pending, err := p.latestState(ev.Key, nil, true)
	if err == nil && s.Exists && s.Attributes.Expired(c.nowMillis()) {
		if refusal, refused := c.appendRefusal(p); refused {
			refusal.Token = ev.Token
			c.answerWithCommitted(p, refusal)
			return
		}
		s, pending, err = c.latestStateAfterExpiry(p, ev.Key, nil, true)
	}
	if err != nil {
		c.answerWithCommitted(p, Answer{Token: ev.Token, Verdict: Failed, Err: err})
		return
	}
	c.answerWithoutLogging(p, pending, ev.Deadline, Answer{Token: ev.Token, Verdict: OK, Read: &s, TTLMillis: c.remainingTTL(s.Attributes.ExpiresMillis)})
}

// updateReservation makes or ends the reservation of a proposal that was evaluated.
func (l *partitionLog) updateReservation(ev *Propose) {
	switch own, extra := ev.localShare(), time.Duration(ev.ReserveExtraMillis)*time.Millisecond; {
	case ev.reservesKeys() && ev.Guarded:
		l.p.txnTable.ReserveGuarded(ev.Reservation, own.Keys(), extra)
	case ev.reservesKeys():
		l.p.txnTable.ReserveLonger(ev.Reservation, own.Keys(), extra)
	case len(ev.Others) == 0:
		l.p.txnTable.Release(ev.Reservation)
	}
}

// beginTransaction passes a new transaction across partitions to the table of its home.
func (l *partitionLog) beginTransaction(ev *Propose) {
	e, n := ev.Entry, l.c.newReadSet(l.p)
	n.addProposal(ev)
	l.p.txnTable.Begin(&txn.Request{
		Token: ev.Token, ID: e.Request, Attempt: e.Attempt, Idempotency: e.Idempotency, Reservation: ev.Reservation,
		Deadline: txn.Time(ev.Deadline), Shares: append([]txn.Share{ev.localShare()}, ev.Others...), Stored: n,
	})
}
