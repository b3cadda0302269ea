package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/ring"
)

var (
	gossipAlive = func(ring.NodeID) bool { return true }
	gossipDead  = func(ring.NodeID) bool { return false }
	epochStart  = time.Unix(1000, 0)
)

// after returns the time that is this many milliseconds after epochStart.
func after(millis int) time.Time { return epochStart.Add(time.Duration(millis) * time.Millisecond) }

// viewOf returns a view in which the named nodes have health h and all others are healthy.
func viewOf(t *ring.Table, h plan.Health, nodes ...ring.NodeID) plan.View {
	v := plan.View{}
	for i := range t.Members {
		v[t.Members[i].Node] = plan.Condition{}
	}
	for _, id := range nodes {
		v[id] = plan.Condition{Health: h}
	}
	return v
}
