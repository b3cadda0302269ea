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
	estimatedDuration time.Duration // the estimate for a turn; it rises at once, and falls slowly
}

// Do calls read after the earlier callers' reads. It returns ErrBusy at once if those leave too little time until
// the deadline, and context.Canceled if done is closed before its turn.
func (t *ListingQueue) Do(done <-chan struct{}, deadline time.Time, read func() error) error {
	if !t.tryEnqueue(time.Until(deadline)) {
		return ErrBusy
	}
	select {
	case t.semaphore <- struct{}{}:
	case <-time.After(max(time.Until(deadline)/2, time.Millisecond)): // the estimate was too low
		t.dequeue(0)
		return ErrBusy
	case <-done:
		t.dequeue(0)
		return context.Canceled
	}
	began := time.Now()
	err := read()
	t.dequeue(max(time.Since(began), 1))
	<-t.semaphore
	return err
}

func (t *ListingQueue) tryEnqueue(left time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queued > 0 && time.Duration(t.queued+1)*t.estimatedDuration > left*3/4 {
		return false
	}
	t.queued++
	return true
}

// dequeue ends a wait, or a turn that took so long.
func (t *ListingQueue) dequeue(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queued--
	if took > 0 {
		t.estimatedDuration = max(took, (t.estimatedDuration*3+took)/4)
	}
}
