package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestImpactSurvivesTheLeader also checks that nothing is stored at a level whose members would refuse it.
func TestImpactSurvivesTheLeader(t *testing.T) {
	for _, level := range []uint32{clusterlevel.ClientImpact - 1, clusterlevel.ClientImpact} {
		virtually(t, func(t *testing.T) {
			c := prepareCluster(t, 3, 3)
			for _, p := range c.processes {
				p.also(func(cfg *Config) { cfg.BootstrapLevel = level })
				p.start()
			}
			c.form(3)
			c.rebalance(&kringv1.Rebalance{Paused: true})
			c.joined(4)
			leader := c.leader()
			require.Equal(t, level, leader.coordinator.mapFeed.table().Settings.Level)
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

			stored := level >= clusterlevel.ClientImpact
			require.Equal(t, stored, leader.coordinator.fsm.operations()[0].GetClients() != nil)
			leader.stop()
			require.Equal(t, state.OpRunning, c.progress(id).GetOperation().GetState())
			measures(0)
			require.Equal(t, stored, during().GetFailed() == 7)
			require.True(t, during().GetPartial())
		})
	}
}
