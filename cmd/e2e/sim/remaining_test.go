//go:build sim

package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

// TestRemainingTime drains a node that has many small copies, one transfer at a time. After the first 10 s, each
// remaining time must be right within a factor of 2, and the operation must report the same one as the rebalancing.
func TestRemainingTime(t *testing.T) {
	const (
		settled = 10 * time.Second
		unclear = 3 * time.Second // near the end, the last seconds count more than the rate
	)
	type estimate struct {
		at               time.Time
		operation, whole float64 // seconds
	}
	many := shape{Coordinators: 1, Nodes: 4, Gateways: 1, Partitions: 512, Replicas: 3, MinInSync: 2}
	o, err := simulate(t, 1, func(w *world) {
		c := w.newCluster("", many)
		c.newLedger()
		c.insist(words("rebalance limits --transfers 1"))
		c.insist(words("drain n4"))
		var estimates []estimate
		var drain api.Operation
		c.await("the drain ends", func() error {
			drain = need(ask(w, c.rest.Operations)).Operations[0]
			moves := need(ask(w, c.rest.Rebalance))
			if p := drain.Progress; p != nil && p.EtaMillis > 0 && moves.EtaMillis > 0 {
				estimates = append(estimates, estimate{time.Now(), float64(p.EtaMillis) / 1000, float64(moves.EtaMillis) / 1000})
			}
			if drain.State != "done" {
				return errorOf("it is " + drain.State)
			}
			return nil
		})
		within := func(a, b, factor float64) bool { return a < factor*b && b < factor*a }
		checked := 0
		for _, e := range estimates {
			if left := drain.Ended.Sub(e.at); e.at.Sub(drain.Started) >= settled && left >= unclear {
				checked++
				c.check(truth, within(e.operation, left.Seconds(), 2) && within(e.operation, e.whole, 1.2), "%v were left: %+v", left, e)
			}
		}
		c.check(truth, checked >= 2, "the drain was too short for a check: %v", drain.Ended.Sub(drain.Started))
	})
	require.NoError(t, err)
	require.Empty(t, o.Violations, o.dir)
}
