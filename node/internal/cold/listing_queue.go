package cold

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrBusy means that a listing would not end in time, because of the listings before it.
var ErrBusy = errors.New("too many listings wait for the disk")

// ListingQueue lets one listing at a time seek in all partitions. One such listing fills its share of the disk. If several ran
// together, all would slow down until none ended within its timeout.
type ListingQueue struct {
	semaphore chan struct{} // full during a turn

	mu                sync.Mutex
	queued            int           // includes the running listing
	estimatedDuration time.Duration // the estimate for a turn; it rises after two long ones, and falls slowly
	lastDuration      time.Duration
}

// Do calls read after the earlier callers' reads. It returns ErrBusy at once if those leave too little time until
// the deadline, and context.Canceled if done is closed before its turn.
func (q *ListingQueue) Do(done <-chan struct{}, deadline time.Time, read func() error) error {
	if !q.tryEnqueue(time.Until(deadline)) {
		return ErrBusy
	}
	select {
	case q.semaphore <- struct{}{}:
	case <-time.After(max(time.Until(deadline)/2, time.Millisecond)): // the estimate was too low
		q.dequeue(0)
		return ErrBusy
	case <-done:
		q.dequeue(0)
		return context.Canceled
	}
	began := time.Now()
	err := read()
	q.dequeue(max(time.Since(began), 1))
	<-q.semaphore
	return err
}

func (q *ListingQueue) tryEnqueue(left time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queued > 0 && time.Duration(q.queued+1)*q.estimatedDuration > left*3/4 {
		return false
	}
	q.queued++
	return true
}

// dequeue ends a wait, or a turn that took so long.
func (q *ListingQueue) dequeue(took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queued--
	if took > 0 {
		usual := min(took, q.lastDuration) // a single long turn may have waited for a pause of the disk
		q.estimatedDuration, q.lastDuration = max(usual, (q.estimatedDuration*3+usual)/4), took
	}
}
