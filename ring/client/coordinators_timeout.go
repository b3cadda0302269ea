package client

import (
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// adaptiveTimeout estimates how long a call to a coordinator takes at least. A call divides its time among the
// coordinators, so that one that hangs leaves time for the others. Far away from them, no share would be long enough
// for a round trip.
type adaptiveTimeout struct {
	mu                  sync.Mutex
	timeout             time.Duration // the minimum time that one coordinator gets
	consecutiveTimeouts int
}

func (t *adaptiveTimeout) get() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timeout
}

// observe records a call to one of so many coordinators. Once all of them were too late, each gets twice as long.
func (t *adaptiveTimeout) observe(took time.Duration, err error, coordinators int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if kverr.CodeOf(err) != kverr.Deadline {
		t.consecutiveTimeouts = 0
		if err == nil {
			t.timeout = min(t.timeout, 2*took)
		}
		return
	}
	t.consecutiveTimeouts++
	if t.consecutiveTimeouts >= coordinators {
		t.timeout, t.consecutiveTimeouts = min(2*max(t.timeout, took), maxCoordinatorTimeout), 0
	}
}
