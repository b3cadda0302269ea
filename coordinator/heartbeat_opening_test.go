package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestANodeIsOpeningUntilItReportsAllPartitionsOpen(t *testing.T) {
	for name, test := range map[string]struct {
		closed            uint32
		oldMap, restarted bool
		opening           bool
	}{
		"all are open":              {},
		"one is not open":           {closed: 1, opening: true},
		"the map has changed since": {oldMap: true, opening: true},
		"it has restarted since":    {restarted: true, opening: true},
	} {
		t.Run(name, func(t *testing.T) {
			table := statetest.Formed(t).State.Table
			table.Settings.Replicas = 1
			m, primaries := &table.Members[0], uint32(0)
			for i := range table.Partitions {
				if table.Partitions[i].Primary.Node == m.Node {
					primaries++
				}
			}
			h := listener()
			beats(t, h, 0, 0, func(r *kringv1.HeartbeatRequest) {
				r.TableVersion, r.Load = table.Version, &kringv1.Load{PartitionsPrimary: primaries - test.closed}
			}, 1)
			if test.oldMap {
				table.Version++
			}
			if test.restarted {
				m.Boot++
			}
			require.Equal(t, test.opening, h.healthView(table, gossipAlive, after(10))[m.Node].Opening)
		})
	}
}
