package client

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// expire ends the requests that have passed their deadline and whose caller's context has none. One timer per stream,
// set for the earliest deadline, serves them all. A timer per request would cost more than finding the request's
// answer.
func (s *batchStream) expire() {
	now := time.Now()
	var ready []*waiter
	s.mu.Lock()
	s.expires = time.Time{}
	s.eachQueued(func(l *lane, w *waiter) {
		if !w.over(now) {
			s.expireWith(w)
			return
		}
		l.remove(w)
		w.err, w.sent, w.state = errTimeout, false, waiterDone
		ready = append(ready, w)
	})
	for id, e := range s.onWire {
		switch {
		case e.waiter == nil:
		case e.waiter.over(now):
			s.abandon(id)
			e.waiter.err, e.waiter.sent, e.waiter.state = errTimeout, true, waiterDone
			ready = append(ready, e.waiter)
		default:
			s.expireWith(e.waiter)
		}
	}
	s.mu.Unlock()
	if len(ready) > 0 {
		s.awaitEncoded()
		wakeAll(ready)
	}
}

// expireWith makes expire run at w's deadline, unless it runs before that anyway. Called with mu held.
func (s *batchStream) expireWith(w *waiter) {
	if !w.ownTime || !s.expires.IsZero() && !w.deadline.Before(s.expires) {
		return
	}
	s.expires = w.deadline
	if left := time.Until(w.deadline); s.expiry == nil {
		s.expiry = time.AfterFunc(left, s.expire)
	} else {
		s.expiry.Reset(left)
	}
}

// over reports whether w has passed its deadline and only the stream can end it, because the caller's context has none. A near read that
// makes progress gets a later deadline instead.
func (w *waiter) over(now time.Time) bool {
	if !w.ownTime || w.deadline.After(now) {
		return false
	}
	later, extended := w.progress.Extend(now)
	if extended {
		w.deadline = later
	}
	return !extended
}

// endTimers stops the timers of a stream that has no requests and accepts no more.
func (s *batchStream) endTimers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range []*time.Timer{s.expiry, s.lingerTimer} {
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
	case w.err == errWithdrawn: // The new primary gets the time that the transfer had left.
		w.deadline, _ = progress.Deadline(reading)
	case bytesOfValues(w.response) > 0:
		progress.Report(ctx)
	}
}
