package top

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

// skewed is a cluster that has evened out two hot partitions and a large one. So its counts are unequal.
func skewed(t testing.TB) *Snapshot {
	s := healthy(t)
	s.Cluster.Value.Balance = parse[api.Spread](t, `{"busiest":{"node":"n1","ratio":1.08},"fullest":{"node":"n4","ratio":1.02},
		"hot_partitions":2,"large_partitions":1,"heavy":[
		{"partition":517,"hot":true,"load":700,"bytes":1048576,"primary":"n1","nodes":["n1","n2","n3"]},
		{"partition":23,"hot":true,"load":300,"bytes":1048576,"primary":"n1","nodes":["n1","n3","n5"]},
		{"partition":88,"large":true,"load":4,"bytes":524288000,"primary":"n4","nodes":["n2","n3","n4"]}]}`).Value
	for i := range s.Members.Value.Nodes {
		n := &s.Members.Value.Nodes[i]
		n.Copies, n.Primaries = []int{800, 490, 491, 491, 800}[i], []int{20, 251, 251, 251, 251}[i]
		n.Amounts = &api.Amounts{
			Load: []float64{1080, 980, 980, 980, 980}[i], LoadShare: 1000, Bytes: []uint64{990, 1000, 1000, 1020, 990}[i] << 20, BytesShare: 1000 << 20,
		}
	}
	return s
}

// sidelined is a cluster whose node n2 has only sidelined copies.
func sidelined(t testing.TB) *Snapshot {
	s := healthy(t)
	n := &s.Members.Value.Nodes[1]
	n.Sidelined, n.Standing, n.Report.JoiningCopies, n.Report.StandbyCopies = true, "aside", n.Copies, n.Copies
	n.Copies, n.Primaries = 0, 0
	return s
}

func TestFiguresAreThoseOfThePlanner(t *testing.T) {
	s := skewed(t)
	require.Equal(t, []imbalance{{"bytes", 1.02, "n4"}, {"load", 1.08, "n1"}}, imbalances(s))
	s.Cluster.Value.Balance.Busiest = nil
	require.Equal(t, []imbalance{{"bytes", 1.02, "n4"}}, imbalances(s), "at night, the primaries stay unequal on purpose")
	s.Cluster.Value.Balance.HotPartitions = 0
	require.Equal(t, "leads", imbalances(s)[1].name)
}

func TestSidelinedCopiesCount(t *testing.T) {
	s := sidelined(t)
	n := &s.Members.Value.Nodes[1]
	require.Equal(t, "610", copiesText(n))
	copies, primaries := countImbalance(s)
	require.InDelta(t, 1, copies, 0.02)
	require.InDelta(t, 1, primaries, 0.02)
	n.Standing = "full"
	require.Equal(t, "0+610", copiesText(n), "a full node may drop entries")
}

func TestCooledPartitionsAreNotCalledHot(t *testing.T) {
	require.Equal(t, "hot", heavyKind(&api.HeavyPartition{Hot: true}))
	require.Equal(t, "cooled", heavyKind(&api.HeavyPartition{Hot: true, Cooled: true}))
	require.Equal(t, "cooled+large", heavyKind(&api.HeavyPartition{Hot: true, Cooled: true, Large: true}))
}
