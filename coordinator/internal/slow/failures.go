package slow

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// Each failure of a node interrupts its partitions for about a second. So a node that fails repeatedly is sidelined, even if it is
// fast in between. Pauses count sooner than crashes: an operator who restarts a node twice is no reason.
const (
	pausesWithin   = 12 * time.Second
	pausesAtLeast  = 2
	failuresWithin = 2 * time.Minute
	failuresLeast  = 3
)

// outage is a failure from which a node has returned.
type outage struct {
	began     time.Time
	restarted bool
}

// outages holds the recent failures of one node.
type outages struct {
	down time.Time // when the present failure began; zero: there is none
	boot uint64    // of the node before that
	past []outage  // the oldest first
}

// note follows the state of the node. It reports whether the node has just returned.
func (o *outages) note(m *ring.Member, s Status, now time.Time) (returned bool) {
	o.past = slices.DeleteFunc(o.past, func(p outage) bool { return now.Sub(p.began) > failuresWithin })
	switch {
	case s == Away && o.down.IsZero() && o.boot != 0:
		o.down = now
	case s == Excused:
		o.down, o.boot = time.Time{}, 0
	case s == Present:
		// After a quick restart, the node may never have been found away.
		returned = !o.down.IsZero() || o.boot != 0 && o.boot != m.Boot
		if returned {
			if o.down.IsZero() {
				o.down = now
			}
			o.past = append(o.past, outage{o.down, m.Boot != o.boot})
		}
		o.down, o.boot = time.Time{}, m.Boot
	}
	return returned
}

// count returns the failures that began within d before now, and those among them without a restart.
func (o *outages) count(d time.Duration, now time.Time) (all, pauses int) {
	for _, p := range o.past {
		if now.Sub(p.began) <= d {
			all++
			if !p.restarted {
				pauses++
			}
		}
	}
	return all, pauses
}

// flapping returns a finding if a node has failed more often than any other. If other nodes fail too, the cause is not this node.
func flapping(id ring.NodeID, nodes map[ring.NodeID]*record, now time.Time) *finding {
	others := 0
	for other, r := range nodes {
		if other != id {
			others = max(others, len(r.outages.past))
		}
	}
	o := &nodes[id].outages
	count := len(o.past)
	if _, pauses := o.count(pausesWithin, now); pauses-others >= pausesAtLeast {
		count = pauses
	} else if count-others < failuresLeast {
		return nil
	}
	span := now.Sub(o.past[len(o.past)-count].began)
	return &finding{
		cause: causeFailures, reason: fmt.Sprintf("it failed and returned %d times in %s", count, span.Round(time.Second)),
		hold: 2 * span / time.Duration(count-1), // it must outlast its usual time between failures
	}
}
