package ring

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// If the copy of partition 0 returned from n2 to n10, n2 would be below its lower bound and n10 above its cap. n10 would then
// lend a copy to n3, which its group underfills, and n2 would take that copy from n3.
func TestBalanceDoesNotUndoAReturnByWayOfAThirdNode(t *testing.T) {
	table := &Table{Version: 1, Settings: testSettings(16, 5)}
	table.Settings.GroupSize = 5
	for i, zone := range []string{"a", "b", "c", "b", "b", "a", "b", "c", "b", "b"} {
		m := testMember(i+1, zone)
		m.Group = uint32(1 + i/5)
		table = table.WithMember(table.Version+1, m)
	}
	for id, holders := range [][]NodeID{ // the first one is the primary
		{"n2", "n1", "n6", "n7", "n8"}, {"n6", "n1", "n10", "n7", "n8"}, {"n9", "n1", "n6", "n7", "n8"}, {"n7", "n1", "n6", "n8", "n9"},
		{"n10", "n1", "n6", "n7", "n8"}, {"n6", "n1", "n10", "n7", "n8"}, {"n3", "n10", "n6", "n8", "n9"}, {"n7", "n1", "n6", "n8", "n9"},
		{"n3", "n6", "n7", "n8", "n9"}, {"n8", "n1", "n2", "n3", "n4"}, {"n4", "n1", "n3", "n5", "n8"}, {"n1", "n10", "n6", "n7", "n8"},
		{"n10", "n3", "n6", "n7", "n8"}, {"n5", "n1", "n2", "n3", "n6"}, {"n9", "n1", "n6", "n7", "n8"}, {"n2", "n1", "n3", "n4", "n6"},
	} {
		p := Partition{ID: PartitionID(id), Epoch: NewEpoch(0, 1), Primary: table.Member(holders[0]).Replica()}
		for _, node := range slices.Sorted(slices.Values(holders)) {
			p.InSync = append(p.InSync, table.Member(node).Replica())
		}
		table.Partitions = append(table.Partitions, p)
	}
	require.NoError(t, table.Validate())
	_, moved := settle(t, table, PlanOptions{Weights: Weights{
		Bytes: Skew{Heavy: []Heavy{{6, 216216}, {10, 216216}, {13, 216216}}},
		Load:  Skew{Heavy: []Heavy{{9, 339193}, {11, 342532}}},
	}}, 12)
	require.Zero(t, moved)
}
