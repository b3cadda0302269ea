package cold

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrBusy means that a listing would not end in time, because of the listings before it.
var ErrBusy = errors.New("too many listings wait for the disk")

// Turns lets one listing at a time seek in all partitions. One such listing fills its share of the disk. If several ran
// together, all would slow down until none ended within its timeout.
type Turns struct {
	turn chan struct{} // full during a turn

	mu     sync.Mutex
	queued int           // with the present turn
	takes  time.Duration // the estimate for a turn; it rises at once, and falls slowly
}

// Take calls read after the earlier callers' reads. It returns ErrBusy at once if those leave too little time until
// the deadline, and context.Canceled if done is closed before its turn.
func (t *Turns) Take(done <-chan struct{}, deadline time.Time, read func() error) error {
	if !t.enter(time.Until(deadline)) {
		return ErrBusy
	}
	select {
	case t.turn <- struct{}{}:
	case <-time.After(max(time.Until(deadline)/2, time.Millisecond)): // the estimate was too low
		t.leave(0)
		return ErrBusy
	case <-done:
		t.leave(0)
		return context.Canceled
	}
	began := time.Now()
	err := read()
	t.leave(max(time.Since(began), 1))
	<-t.turn
	return err
}

func (t *Turns) enter(left time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queued > 0 && time.Duration(t.queued+1)*t.takes > left*3/4 {
		return false
	}
	t.queued++
	return true
}

// leave ends a wait, or a turn that took so long.
func (t *Turns) leave(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queued--
	if took > 0 {
		t.takes = max(took, (t.takes*3+took)/4)
	}
}
