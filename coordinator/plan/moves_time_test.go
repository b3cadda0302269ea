package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestTimeOfMoves(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		requests      float64 // a second, of 1,000 before the moves
		before, queue uint32  // requests in flight
		looks         int     // for which that has lasted, beyond the first
		p99, guard    time.Duration
		idle          bool
		permille      float64
	}{
		"the busiest node":        {requests: 1000, permille: 300},
		"a new node":              {permille: 1050},
		"a relieved node":         {requests: 600, looks: 10, permille: 600},
		"requests may soon fail":  {p99: 600 * ms, permille: 300},
		"an operator's threshold": {guard: 900 * ms, permille: 300},
		"no node is busy":         {before: 100, queue: 200, idle: true, permille: 300},
		"a surge":                 {requests: 1000, before: 100, queue: 200, permille: 80},
		"moves never stop":        {requests: 1000, before: 100, queue: 10_000, permille: 37},
		"a short queue":           {requests: 1000, before: 4, queue: 40, permille: 300},
		"a queue that lasts":      {requests: 1000, before: 100, queue: 200, looks: 200, permille: 300},
	} {
		m, load := NewMoves(), &kringv1.Load{WritesPerSecond: c.requests, InFlight: c.queue}
		m.settings, m.nodes["n1"], m.limit.busy, m.throttle.calm = movesSettings(), &movingNode{load: load}, !c.idle, []time.Duration{200 * ms}
		for range 10 * meanOverLooks {
			m.demand.look([]*kringv1.Load{{ReadsPerSecond: 1000, InFlight: c.before}}, false)
		}
		for range 1 + c.looks {
			m.demand.look([]*kringv1.Load{load}, true)
		}
		clients := clientWait{requests: 100, perSecond: 100, p99: c.p99}
		for second := range int64(2) {
			m.throttle.look(throttleLook{
				now: time.Unix(second, 0), settings: &kringv1.Guard{P99Micros: uint64(c.guard.Microseconds())}, moving: true, busy: !c.idle,
				recent: clients, fresh: clients,
			})
		}
		require.InDelta(t, c.permille, m.Limits("n1").GetTimePermille(), 1, name)
	}
}
