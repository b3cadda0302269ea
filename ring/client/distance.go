package client

import (
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// distance learns how long a call to a coordinator takes at least. A call divides its time among the coordinators, so that
// one that hangs leaves time for the others. Far away from them, no share would be long enough for a round trip.
type distance struct {
	mu    sync.Mutex
	least time.Duration // of the time that one coordinator gets
	late  int           // calls in a row that ran out of time
}

func (d *distance) patience() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.least
}

// note records a call to one of so many coordinators. Once all of them were too late, each gets twice as long.
func (d *distance) note(took time.Duration, err error, coordinators int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if kverr.CodeOf(err) != kverr.Deadline {
		d.late = 0
		if err == nil {
			d.least = min(d.least, 2*took)
		}
		return
	}
	d.late++
	if d.late >= coordinators {
		d.least, d.late = min(2*max(d.least, took), coordinatorTry), 0
	}
}
