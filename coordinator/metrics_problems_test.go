package coordinator

import (
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestProblemMetrics(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := watchful(t, 1, 3)
		c.allReady()
		var stops []func()
		for i := range 3 {
			n := newNode(i + 1)
			_, err := n.register(t, c.processes[0])
			require.NoError(t, err)
			stops = append(stops, n.beat(t, c))
		}
		c.formed()
		counts := func() map[string]float64 {
			families, err := c.processes[0].coordinator.cfg.Registry.(interface {
				Gather() ([]*dto.MetricFamily, error)
			}).Gather()
			require.NoError(t, err)
			out := map[string]float64{}
			for _, f := range families {
				if f.GetName() == "kring_coordinator_partition_problems" {
					for _, m := range f.GetMetric() {
						out[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
					}
				}
			}
			return out
		}
		require.Equal(t, map[string]float64{"blocked": 0, "under_replicated": 0, "leaderless": 0, "offline": 0}, counts())
		stops[0]()
		await.Until(t, "every partition lacks a copy", func() bool {
			now := counts()
			return now["under_replicated"]+now["leaderless"] == 16
		})
	})
}
