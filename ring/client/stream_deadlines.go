package client

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// expireRequests ends the requests that have passed their deadline and whose caller's context has none. One timer per stream,
// set for the earliest deadline, serves them all. A timer per request would cost more than finding the request's
// answer.
func (s *batchStream) expireRequests() {
	now := time.Now()
	var ready []*waiter
	s.mu.Lock()
	s.nextExpiryAt = time.Time{}
	s.eachQueued(func(l *lane, w *waiter) {
		if !w.checkExpired(now) {
			s.scheduleExpiry(w)
			return
		}
		l.remove(w)
		w.err, w.maybeDelivered, w.state = errTimeout, false, waiterDone
		ready = append(ready, w)
	})
	for id, e := range s.onWire {
		switch {
		case e.waiter == nil:
		case e.waiter.checkExpired(now):
			s.abandon(id)
			e.waiter.err, e.waiter.maybeDelivered, e.waiter.state = errTimeout, true, waiterDone
			ready = append(ready, e.waiter)
		default:
			s.scheduleExpiry(e.waiter)
		}
	}
	s.mu.Unlock()
	if len(ready) > 0 {
		s.awaitEncoded()
		wakeAll(ready)
	}
}

// scheduleExpiry makes expireRequests run at w's deadline, unless it runs before that anyway. Called with mu held.
func (s *batchStream) scheduleExpiry(w *waiter) {
	if !w.streamEnforcesDeadline || !s.nextExpiryAt.IsZero() && !w.deadline.Before(s.nextExpiryAt) {
		return
	}
	s.nextExpiryAt = w.deadline
	if left := time.Until(w.deadline); s.expiryTimer == nil {
		s.expiryTimer = time.AfterFunc(left, s.expireRequests)
	} else {
		s.expiryTimer.Reset(left)
	}
}

// checkExpired reports whether w has passed its deadline and only the stream can end it, because the caller's context has none. A near read that
// makes progress gets a later deadline instead.
func (w *waiter) checkExpired(now time.Time) bool {
	if !w.streamEnforcesDeadline || w.deadline.After(now) {
		return false
	}
	later, extended := w.progress.Extend(now)
	if extended {
		w.deadline = later
	}
	return !extended
}

// stopTimers stops the timers of a stream that has no requests and accepts no more.
func (s *batchStream) stopTimers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range []*time.Timer{s.expiryTimer, s.lingerTimer} {
		if t != nil {
			t.Stop()
		}
	}
}

// doForJob is do with a timeout that runs only while no data arrives.
func (s *batchStream) doForJob(ctx context.Context, w *waiter) {
	reading, cancel := progress.WithTimeout(ctx, time.Until(w.deadline))
	defer cancel()
	defer progress.Observe(reading, &s.meter.Received)()
	s.do(reading, w)
	switch {
	case w.err != nil && reading.Err() != nil && ctx.Err() == nil:
		w.err = errTimeout
	case w.err == errPrimaryChanged: // The new primary gets the time that the transfer had left.
		w.deadline, _ = progress.Deadline(reading)
	case bytesOfValues(w.response) > 0:
		progress.Report(ctx)
	}
}
