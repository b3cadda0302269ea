package client

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/inorder"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client/internal/near"
)

// waiterState says where a waiter is. The stream's mu guards it.
type waiterState uint8

const (
	waiterIdle   waiterState = iota // only its caller uses it
	waiterQueued                    // it is in a stream's queue: can still be withdrawn
	waiterOnWire                    // it is in a frame: may have any effect
	waiterDone                      // answered: done has exactly one token, or is about to get it
)

// waiter is one request in a stream. Its caller sleeps on done. Waiters are pooled. A waiter returns to the pool only
// when no stream refers to it and done is empty.
type waiter struct {
	request                kringv1.Request
	requestID              [16]byte // memory for request.RequestId of a mutation
	deadline               time.Time
	streamEnforcesDeadline bool          // the caller's context has no deadline, so the stream ends the request at this one (stream_deadlines.go)
	isJobRead              bool          // it is a read of a long job, whose timeout runs only while no data arrives
	bytes                  int           // size of key, value and idempotency key, or of the parts of a transaction
	hasReservation         bool          // the request belongs to a call with a reservation
	progress               near.Progress // tracks a near read; otherwise zero
	done                   chan struct{}

	turn      *admission.Turn // the place of the attempt in the node's window; nil: it has none
	pipelined *inorder.Write  // is notified once the request is queued; nil: no write may follow it early

	// Guarded by the stream's mu.
	state      waiterState
	id         uint64 // valid while on the wire
	prev, next *waiter

	// The answer. The stream writes it before it sends to done. The caller reads it after it has received from done.
	response       *kringv1.Response
	sharesFrame    bool         // response aliases a frame that holds other answers too
	err            *kverr.Error // set instead of response if the request failed
	maybeDelivered bool         // valid with err: the node may have processed the request
}

var waiterPool = sync.Pool{New: func() any { return &waiter{done: make(chan struct{}, 1)} }}

func getWaiter() *waiter { return waiterPool.Get().(*waiter) }

// putWaiter returns w to the pool. w must be idle, or done with its token received.
func putWaiter(w *waiter) {
	w.request.Key, w.request.Value, w.request.RequestId = nil, nil, nil
	w.request.Attributes, w.request.Condition = nil, nil
	w.request.IdempotencyKey, w.request.IdempotencyHash, w.request.Parts = nil, nil, nil
	w.hasReservation, w.isJobRead, w.turn = false, false, nil
	w.pipelined, w.request.AfterRequestId, w.request.KeepRefusal = nil, nil, false
	w.resetResponse()
	waiterPool.Put(w)
}

// resetResponse removes the answer to the previous attempt.
func (w *waiter) resetResponse() {
	w.response, w.err, w.maybeDelivered, w.sharesFrame = nil, nil, false, false
	w.state, w.id = waiterIdle, 0
}

// queue is a linked list of waiters. A waiter can leave from the middle at no cost.
type queue struct {
	first, last *waiter
}

func (q *queue) empty() bool { return q.first == nil }

func (q *queue) push(w *waiter) {
	w.prev, w.next = q.last, nil
	if q.last == nil {
		q.first = w
	} else {
		q.last.next = w
	}
	q.last = w
}

func (q *queue) remove(w *waiter) {
	if w.prev == nil {
		q.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		q.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next = nil, nil
}

// Callers that get their answers together send their next requests together, but to different nodes. Without a
// countermeasure, frames would shrink until each has only a few requests. Such a frame costs both ends as much as a
// large one, and for writes it also costs the disks as much. So queued requests wait while a larger number of requests
// is unanswered. This is Nagle's algorithm (RFC 896) for requests. Like the original, it is clocked by the answers.
const (
	// minOnWireToLinger is the number of unanswered requests below which queued ones do not wait. With so few callers, there is
	// nothing to gather.
	minOnWireToLinger = 4
	// maxLingerBytes is how many queued bytes of keys and values justify a frame.
	maxLingerBytes = 16 << 10
	// maxLinger is how long a request waits for others to join. It matters if no answers arrive, for example
	// because the unanswered requests wait for a lock.
	maxLinger = 5 * time.Millisecond
	// maxGapToLinger is the mean time between requests from which they do not wait. Over a long distance, many are unanswered
	// although few would join a request that lingers.
	maxGapToLinger = maxLinger / 2
)

// lane holds a stream's reads or its writes. Nodes answer reads at once, but writes only once they are durable. So
// neither kind should wait because of the other.
type lane struct {
	queue
	queued   int  // requests in queue
	bytes    int  // size of their keys and values
	onWire   int  // requests that were sent and not answered
	noLinger bool // its requests never wait

	// Requests linger until the queue is empty.
	lingersSince  time.Time // zero: none lingers
	lingerExpired bool      // they have lingered for maxLinger

	lastSentAt  time.Time     // when a request was last sent
	meanSendGap time.Duration // the recent mean of the time between two requests
}

const (
	laneReads = iota
	laneWrites
	// laneReserved has the requests of calls with a reservation. They never wait for others to join, because the reservation
	// holds up other callers meanwhile.
	laneReserved
	laneCount
)

// laneOf returns the lane for requests with this op.
func laneOf(op kringv1.Op) int {
	if op == kringv1.Op_OP_GET || op == kringv1.Op_OP_HEAD {
		return laneReads
	}
	return laneWrites
}

func (l *lane) push(w *waiter) {
	l.queue.push(w)
	l.queued++
	l.bytes += w.bytes
}

func (l *lane) remove(w *waiter) {
	l.queue.remove(w)
	l.queued--
	l.bytes -= w.bytes
	if l.empty() {
		l.lingersSince, l.lingerExpired = time.Time{}, false
	}
}

// recordSent counts a request that has entered a frame.
func (l *lane) recordSent(now time.Time) {
	l.onWire++
	l.meanSendGap += (min(now.Sub(l.lastSentAt), 2*maxLinger) - l.meanSendGap) / 16
	l.lastSentAt = now
}

// readyToSend reports whether the lane has requests to send now.
func (l *lane) readyToSend() bool {
	return l.queued > 0 && (l.noLinger || l.lingerExpired || l.meanSendGap >= maxGapToLinger || l.onWire < minOnWireToLinger || l.queued >= l.onWire || l.bytes >= maxLingerBytes)
}

// lane returns the lane of w. Called with mu held.
func (s *batchStream) lane(w *waiter) *lane {
	if w.hasReservation {
		return &s.lanes[laneReserved]
	}
	if w.request.GetOp() == kringv1.Op_OP_TRANSACT && w.request.GetAttempt() == 0 { // only mutations count attempts
		return &s.lanes[laneReads]
	}
	return &s.lanes[laneOf(w.request.GetOp())]
}

// idle reports whether nothing is queued. Called with mu held.
func (s *batchStream) idle() bool {
	return s.lanes[laneReads].empty() && s.lanes[laneWrites].empty() && s.lanes[laneReserved].empty()
}

// readyToSend reports whether the sender has something to do. Called with mu held.
func (s *batchStream) readyToSend() bool {
	return s.lanes[laneReads].readyToSend() || s.lanes[laneWrites].readyToSend() || s.lanes[laneReserved].readyToSend()
}

// startLinger limits how long the requests in l wait. Code that leaves requests in a lane that is not due must call
// it, with mu held.
func (s *batchStream) startLinger(l *lane) {
	if l.empty() || !l.lingersSince.IsZero() {
		return
	}
	l.lingersSince = time.Now()
	switch {
	case s.lingerTimerArmed:
		return // the timer runs for the other lane, or for earlier requests, and endLingering will set it again
	case s.lingerTimer == nil:
		s.lingerTimer = time.AfterFunc(maxLinger, s.endLingering)
	default:
		s.lingerTimer.Reset(maxLinger)
	}
	s.lingerTimerArmed = true
}

// endLingering makes the lanes due that have lingered long enough.
func (s *batchStream) endLingering() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lingerTimerArmed = false
	next := maxLinger
	for i := range s.lanes {
		l := &s.lanes[i]
		if l.lingersSince.IsZero() {
			continue
		}
		if left := maxLinger - time.Since(l.lingersSince); left > 0 {
			s.lingerTimerArmed, next = true, min(next, left)
		} else {
			l.lingerExpired = true
			s.wakeSender()
		}
	}
	if s.lingerTimerArmed {
		s.lingerTimer.Reset(next)
	}
}

// do sends w and waits for its answer. When do returns, the stream no longer refers to w and reads neither its key nor
// its value. The answer is in w.response, or in w.err with w.maybeDelivered.
func (s *batchStream) do(ctx context.Context, w *waiter) {
	w.resetResponse()
	if err := s.enqueue(w); err != nil {
		w.err = err
		return
	}
	if w.pipelined != nil {
		w.pipelined.Sent(w.requestID)
	}
	select {
	case <-w.done:
	case <-ctx.Done():
		s.cancelWaiter(w, contextError(ctx))
	}
}

// enqueue queues w, or returns the reason why the stream refuses it.
func (s *batchStream) enqueue(w *waiter) *kverr.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refuseErr != nil {
		return s.refuseErr
	}
	if s.isMisrouted(w) {
		return errPrimaryChanged
	}
	w.state = waiterQueued
	l := s.lane(w)
	l.push(w)
	s.scheduleExpiry(w)
	if l.readyToSend() {
		s.wakeSender()
	} else {
		s.startLinger(l)
	}
	return nil
}

// cancelWaiter ends w's wait with err, unless the answer has arrived meanwhile.
func (s *batchStream) cancelWaiter(w *waiter, err *kverr.Error) {
	s.mu.Lock()
	switch w.state {
	case waiterDone:
		s.mu.Unlock()
		<-w.done
		return
	case waiterQueued:
		s.lane(w).remove(w)
		w.maybeDelivered = false
	case waiterOnWire:
		s.abandon(w.id)
		w.maybeDelivered = true
	}
	w.state, w.err = waiterIdle, err
	s.mu.Unlock()
	if w.maybeDelivered {
		s.awaitEncoded()
	}
}

// abandon records that no caller waits for the answer to id. Called with mu held.
func (s *batchStream) abandon(id uint64) {
	e := s.onWire[id]
	s.onWire[id] = wireEntry{bytes: e.bytes, lane: e.lane}
}

// eachQueued calls do for every queued waiter. do may remove the waiter that it gets. Called with mu held.
func (s *batchStream) eachQueued(do func(l *lane, w *waiter)) {
	for i := range s.lanes {
		l := &s.lanes[i]
		for w := l.first; w != nil; {
			next := w.next
			do(l, w)
			w = next
		}
	}
}

// awaitEncoded waits until the frame in progress is encoded. The sender locks encodeMu before it unlocks mu, so
// awaitEncoded cannot miss a frame.
func (s *batchStream) awaitEncoded() {
	s.encodeMu.Lock()
	s.encodeMu.Unlock() //nolint:gocritic,staticcheck // a barrier, not a critical section
}

// failOnWire fails the requests on the wire. sent says that they may have had an effect.
func (s *batchStream) failOnWire(err *kverr.Error, sent bool) {
	var ready []*waiter
	s.mu.Lock()
	for id, e := range s.onWire {
		if w := e.waiter; w != nil {
			w.err, w.maybeDelivered, w.state = err, sent, waiterDone
			ready = append(ready, w)
		}
		delete(s.onWire, id)
	}
	s.wireBytes = 0
	for i := range s.lanes {
		s.lanes[i].onWire = 0
	}
	s.mu.Unlock()
	wakeAll(ready)
}

// handoverGracePeriod is how long a request on the wire waits for a node that has released its partition. Such a node is
// usually alive and answers at once. If it was killed just after the release, its callers wait this long.
const handoverGracePeriod = 500 * time.Millisecond

// withdrawMisrouted returns requests to their callers, to be retried, if t names another primary for their partition. Until it
// gets another map, the stream refuses such requests. It drops late answers to them. count is the number of returned
// requests.
//
// If the node has released the partition, requests on the wire stay there for a while, and waits is true. Withdrawing
// them at once would only put them in doubt. The node's answer settles them: it has either applied or refused them.
func (s *batchStream) withdrawMisrouted(t *ring.Table, now time.Time) (count int, waits bool) {
	var ready []*waiter
	back := func(w *waiter, sent bool) {
		w.err, w.maybeDelivered, w.state = errPrimaryChanged, sent, waiterDone
		ready = append(ready, w)
	}
	s.mu.Lock()
	s.table = t
	s.eachQueued(func(l *lane, w *waiter) {
		if s.isMisrouted(w) {
			l.remove(w)
			back(w, false)
		}
	})
	for id, e := range s.onWire {
		switch {
		case e.waiter == nil || !s.isMisrouted(e.waiter):
		case s.inHandoverGrace(&e, now):
			s.onWire[id] = e
			waits = true
		default:
			s.abandon(id)
			back(e.waiter, true)
		}
	}
	s.mu.Unlock()
	if len(ready) > 0 {
		s.awaitEncoded()
		wakeAll(ready)
	}
	return len(ready), waits
}

// inHandoverGrace reports whether the client should still wait for the answer to e, although its partition has another
// primary. Only one epoch says that the partition was released, so e.releasedAt keeps the time for later epochs. Called
// with mu held.
func (s *batchStream) inHandoverGrace(e *wireEntry, now time.Time) bool {
	if e.releasedAt.IsZero() {
		if !s.table.Partition(ring.PartitionID(e.waiter.request.GetPartition())).Released {
			return false
		}
		e.releasedAt = now
	}
	return now.Sub(e.releasedAt) < handoverGracePeriod
}

// isMisrouted reports whether the partition map names another primary for w, in a newer epoch than the one that routed w
// here. Called with mu held.
func (s *batchStream) isMisrouted(w *waiter) bool {
	if s.table == nil {
		return false
	}
	p := s.table.Partition(ring.PartitionID(w.request.GetPartition()))
	return p != nil && p.Epoch > ring.Epoch(w.request.GetEpoch()) && p.Primary.Node != s.node
}

// refuseRequests fails all queued requests, and new ones until acceptRequests is called.
func (s *batchStream) refuseRequests(err *kverr.Error) {
	var ready []*waiter
	s.mu.Lock()
	s.refuseErr = err
	s.eachQueued(func(l *lane, w *waiter) {
		l.remove(w)
		w.err, w.maybeDelivered, w.state = err, false, waiterDone
		ready = append(ready, w)
	})
	s.mu.Unlock()
	wakeAll(ready)
}

// acceptRequests lets the stream take requests again after refuseRequests.
func (s *batchStream) acceptRequests() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuseErr = nil
}

// isRefusing reports whether the stream refuses requests now.
func (s *batchStream) isRefusing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refuseErr != nil
}

func wakeAll(ready []*waiter) {
	for _, w := range ready {
		w.done <- struct{}{}
	}
}
