package plan

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// TestCopiesLeaveASharedHost starts with the placement of a release that knew only --machine.
func TestCopiesLeaveASharedHost(t *testing.T) {
	for name, test := range map[string]struct {
		hosts  [5]int
		spread int
	}{
		"three hosts": {[5]int{1, 1, 1, 2, 3}, 3},
		"two hosts":   {[5]int{1, 1, 1, 2, 2}, 2},
		"one host":    {[5]int{1, 1, 1, 1, 1}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			table, hostOf := fiveNodes(t, 64), map[ring.NodeID]int{}
			for i, host := range test.hosts {
				table.Members[i].Address, hostOf[table.Members[i].Node] = fmt.Sprintf("10.0.0.%d:720%d", host, i), host
			}
			for range 2 { // a plan moves one copy of a partition
				for id, target := range planOf(t, table, viewOf(table, Failed), nil).targets {
					table.Partitions[id].InSync, table.Partitions[id].Primary = target.holders, target.holders[0]
				}
			}
			for id, p := range table.Partitions {
				hosts := map[int]bool{}
				for _, r := range p.InSync {
					hosts[hostOf[r.Node]] = true
				}
				require.Len(t, p.InSync, 3)
				require.Len(t, hosts, test.spread, "partition %d", id)
			}
		})
	}
}
