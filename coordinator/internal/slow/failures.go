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
	pauseWindow   = 12 * time.Second
	minPauses     = 2
	failureWindow = 2 * time.Minute
	minFailures   = 3
)

// outage is a failure from which a node has returned.
type outage struct {
	startedAt time.Time
	restarted bool
}

// outages holds the recent failures of one node.
type outages struct {
	downSince time.Time // when the present failure began; zero: there is none
	bootCount uint64    // the node's boot count before that failure
	history   []outage  // the oldest first
}

// observe follows the state of the node. It reports whether the node has just returned.
func (o *outages) observe(m *ring.Member, s Status, now time.Time) (returned bool) {
	o.history = slices.DeleteFunc(o.history, func(p outage) bool { return now.Sub(p.startedAt) > failureWindow })
	switch {
	case s == Failed && o.downSince.IsZero() && o.bootCount != 0:
		o.downSince = now
	case s == Stopping:
		o.downSince, o.bootCount = time.Time{}, 0
	case s == Reachable:
		// After a quick restart, the node may never have been found away.
		returned = !o.downSince.IsZero() || o.bootCount != 0 && o.bootCount != m.Boot
		if returned {
			if o.downSince.IsZero() {
				o.downSince = now
			}
			o.history = append(o.history, outage{o.downSince, m.Boot != o.bootCount})
		}
		o.downSince, o.bootCount = time.Time{}, m.Boot
	}
	return returned
}

// count returns the failures that began within d before now, and those among them without a restart.
func (o *outages) count(d time.Duration, now time.Time) (all, pauses int) {
	for _, p := range o.history {
		if now.Sub(p.startedAt) <= d {
			all++
			if !p.restarted {
				pauses++
			}
		}
	}
	return all, pauses
}

// detectFlapping returns a diagnosis if a node has failed more often than any other. If other nodes fail too, the
// cause is not this node.
func detectFlapping(id ring.NodeID, nodes map[ring.NodeID]*nodeState, now time.Time) *diagnosis {
	others := 0
	for other, r := range nodes {
		if other != id {
			others = max(others, len(r.outages.history))
		}
	}
	o := &nodes[id].outages
	count := len(o.history)
	if _, pauses := o.count(pauseWindow, now); pauses-others >= minPauses {
		count = pauses
	} else if count-others < minFailures {
		return nil
	}
	span := now.Sub(o.history[len(o.history)-count].startedAt)
	return &diagnosis{
		cause: causeFailures, reason: fmt.Sprintf("it failed and returned %d times in %s", count, span.Round(time.Second)),
		minHold: 2 * span / time.Duration(count-1), // it must outlast its usual time between failures
	}
}
