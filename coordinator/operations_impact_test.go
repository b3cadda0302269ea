package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestImpactSurvivesTheLeader(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := prepareCluster(t, 3, 3)
		for _, p := range c.processes {
			p.start()
		}
		c.form(3)
		c.rebalance(&kringv1.Rebalance{Paused: true})
		c.joined(4)
		leader := c.leader()
		id := leader.coordinator.fsm.operations()[0].GetId()
		during := func() *kringv1.ClientPeriod {
			if periods := c.progress(id).GetOperation().GetClients().GetPeriods(); len(periods) > 1 {
				return periods[1]
			}
			return nil
		}
		measures := func(millis uint64) {
			await.Until(t, "the join is measured", func() bool { return during().GetMeasuredMillis() > millis })
		}
		measures(0)
		leader.coordinator.impact.Observe(&kringv1.LatencyCounts{Untimed: 50, Failed: 7}, time.Now())
		measures(during().GetMeasuredMillis() + 3000)
		require.EqualValues(t, 7, during().GetFailed())

		require.NotNil(t, leader.coordinator.fsm.operations()[0].GetClients())
		leader.stop()
		require.Equal(t, state.OpRunning, c.progress(id).GetOperation().GetState())
		measures(0)
		require.EqualValues(t, 7, during().GetFailed())
		require.True(t, during().GetPartial())
	})
}
