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

func (d *adaptiveTimeout) get() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.timeout
}

// observe records a call to one of so many coordinators. Once all of them were too late, each gets twice as long.
func (d *adaptiveTimeout) observe(took time.Duration, err error, coordinators int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if kverr.CodeOf(err) != kverr.Deadline {
		d.consecutiveTimeouts = 0
		if err == nil {
			d.timeout = min(d.timeout, 2*took)
		}
		return
	}
	d.consecutiveTimeouts++
	if d.consecutiveTimeouts >= coordinators {
		d.timeout, d.consecutiveTimeouts = min(2*max(d.timeout, took), maxCoordinatorTimeout), 0
	}
}
