package replica

import (
	"time"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/txn"
)

// A request waits in the queue of its partition's txn.Table until its keys are free and its stored states are ready.

// queued is a request in that queue: a *Propose, a *Read or an *Expire.
type queued struct {
	event Event
	needs *needs
}

// queue serves a request now, or leaves it to the table. It reports whether the request waits.
func (l *partitionLog) queue(ev Event, n *needs, w *txn.Waiter) bool {
	w.Request, w.Stored = &queued{ev, n}, n
	if l.p.table.Wait(w) {
		return true
	}
	l.Serve(w.Request)
	n.Release()
	return false
}

func (l *partitionLog) queueProposal(ev *Propose) {
	w := txn.Waiter{Token: ev.Token, Access: txn.Read, Reservation: ev.Reservation, Deadline: txn.Time(ev.Deadline)}
	switch {
	case ev.writes():
		w.Access = txn.Write
	case ev.reserves():
		w.Access = txn.Reserve
	}
	if e := ev.Entry; e.Op != entry.OpTransaction {
		w.Keys, w.Bytes = [][]byte{e.Key}, len(e.Key)+len(e.Value)
	} else {
		own := ev.share()
		w.Keys, w.Bytes = own.Keys(), own.Bytes()
		for i := range ev.Others {
			w.Bytes += ev.Others[i].Bytes()
		}
	}
	n := l.c.newNeeds(l.p)
	n.addProposal(ev)
	ev.Ahead = nil // the pins have replaced it
	l.queue(ev, n, &w)
}

// queueRead handles a read whose value the caller cannot use. The key has expired, is locked, or may have been locked when the
// caller read it.
func (l *partitionLog) queueRead(ev *Read) {
	ev.Result = ReadWaits
	kept := *ev // the caller uses ev again
	n := l.c.newNeeds(l.p)
	n.add(pinKey{key: string(ev.Key)}, whole, nil)
	l.queue(&kept, n, &txn.Waiter{Token: ev.Token, Keys: [][]byte{ev.Key}, Bytes: len(ev.Key), Deadline: txn.Time(ev.Deadline)})
}

// queueExpire reads expired keys again. It waits for no lock. If the table drops the request, the next search finds the keys.
func (l *partitionLog) queueExpire(ev *Expire) {
	n := l.c.newNeeds(l.p)
	for _, k := range ev.Keys {
		n.add(pinKey{key: string(k.Key)}, head, nil)
	}
	if l.queue(ev, n, &txn.Waiter{Deadline: txn.Time(l.c.now.add(expiryAgain))}) {
		l.p.searchAgain(l.c.millis(), expiryAgain)
	}
}

// Serve processes a request from the queue. The partition may have a new epoch by now, or be in a handover.
func (l *partitionLog) Serve(request any) {
	c, p, q := l.c, l.p, request.(*queued)
	switch ev := q.event.(type) {
	case *Propose:
		switch {
		case c.turnsAway(p, ev):
		case q.needs.err != nil:
			l.failProposal(ev, q.needs)
		default:
			c.evaluate(p, ev)
		}
	case *Read:
		switch a, refused := c.misrouted(p, ev.Epoch); {
		case refused:
			a.Token = ev.Token
			c.answer(a)
		case q.needs.err != nil:
			c.answerFor(p, q.needs.failure(ev.Token))
		default:
			l.readAgain(ev)
		}
	case *Expire:
		c.logExpiries(p, ev)
	}
}

// failProposal answers a proposal whose states could not be read. A retry of a logged request needs none.
func (l *partitionLog) failProposal(ev *Propose, n *needs) {
	if !l.c.once(l.p, ev) {
		l.c.answerFor(l.p, n.failure(ev.Token))
	}
	if ev.Reservation != 0 {
		l.useReservation(ev)
	}
}

// readAgain answers a read with the newest state of a key that is not locked. If the key has expired, the answer waits until
// its removal is committed.
func (l *partitionLog) readAgain(ev *Read) {
	c, p := l.c, l.p
	s, pending, err := p.newest(ev.Key, nil, true)
	if err == nil && s.Exists && s.Attributes.Expired(c.millis()) {
		if refusal, refused := c.cannotLog(p); refused {
			refusal.Token = ev.Token
			c.answerFor(p, refusal)
			return
		}
		s, pending, err = c.current(p, ev.Key, nil, true)
	}
	if err != nil {
		c.answerFor(p, Answer{Token: ev.Token, Verdict: Failed, Err: err})
		return
	}
	c.answerWithoutLogging(p, pending, ev.Deadline, Answer{Token: ev.Token, Verdict: OK, Read: &s, TTLMillis: c.ttl(s.Attributes.ExpiresMillis)})
}

// useReservation makes or ends the reservation of a proposal that was evaluated.
func (l *partitionLog) useReservation(ev *Propose) {
	switch own, extra := ev.share(), time.Duration(ev.ReserveExtraMillis)*time.Millisecond; {
	case ev.reserves() && ev.Guarded:
		l.p.table.ReserveGuarded(ev.Reservation, own.Keys(), extra)
	case ev.reserves():
		l.p.table.ReserveLonger(ev.Reservation, own.Keys(), extra)
	case len(ev.Others) == 0:
		l.p.table.Release(ev.Reservation)
	}
}

// begin passes a new transaction across partitions to the table of its home.
func (l *partitionLog) begin(ev *Propose) {
	e, n := ev.Entry, l.c.newNeeds(l.p)
	n.addProposal(ev)
	l.p.table.Begin(&txn.Request{
		Token: ev.Token, ID: e.Request, Attempt: e.Attempt, Idempotency: e.Idempotency, Reservation: ev.Reservation,
		Deadline: txn.Time(ev.Deadline), Shares: append([]txn.Share{ev.share()}, ev.Others...), Stored: n,
	})
}
