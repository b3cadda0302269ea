package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestPeaksAreNoNoise(t *testing.T) {
	for _, test := range []struct {
		name          string
		loads, shares [2]float64
		want          *api.Peak
	}{
		{"idle", [2]float64{0, 0}, [2]float64{0, 0}, nil},
		{"a trickle", [2]float64{4, 0}, [2]float64{2, 2}, nil},
		{"little and skewed", [2]float64{0, 60}, [2]float64{30, 30}, &api.Peak{Node: "n2", Ratio: 2}},
		{"little and even", [2]float64{42, 38}, [2]float64{40, 40}, &api.Peak{Node: "n1", Ratio: 1.05}},
		{"busy and even", [2]float64{505, 495}, [2]float64{500, 500}, &api.Peak{Node: "n1", Ratio: 1.01}},
		{"unequal shares", [2]float64{500, 400}, [2]float64{600, 300}, &api.Peak{Node: "n2", Ratio: 1.333}},
		{"no share", [2]float64{100, 900}, [2]float64{0, 1000}, &api.Peak{Node: "n2", Ratio: 0.9}},
	} {
		b := &kringv1.Balance{}
		for i, id := range []string{"n1", "n2"} {
			b.Nodes = append(b.Nodes, &kringv1.Balance_Node{
				NodeId: id, Load: test.loads[i], LoadShare: test.shares[i], Bytes: uint64(test.loads[i]) << 20, BytesShare: uint64(test.shares[i]) << 20,
			})
		}
		v := viewSpread(b, 1024)
		require.Equal(t, test.want, v.Busiest, test.name)
		require.Equal(t, test.want, v.Fullest, test.name)
	}
}

func TestALowLoadKeepsItsPeakOnceItIsEven(t *testing.T) {
	b := &kringv1.Balance{Nodes: []*kringv1.Balance_Node{{NodeId: "n1", Load: 22, LoadShare: 20}, {NodeId: "n2", Load: 18, LoadShare: 20}}}
	require.Nil(t, viewSpread(b, 1024).Busiest)
	b.HotPartitions = 2
	require.Equal(t, &api.Peak{Node: "n1", Ratio: 1.1}, viewSpread(b, 1024).Busiest)
}

func TestViewsCarryBalanceAndGroups(t *testing.T) {
	c := &kringv1.GetClusterResponse{
		Settings: &kringv1.Settings{GroupSize: 3}, Nodes: []*kringv1.NodeInfo{{Member: &kringv1.Member{NodeId: "n1", Group: 2}}},
	}
	require.Nil(t, Cluster(c).Balance)
	require.Nil(t, Members(c).Nodes[0].Amounts)
	require.EqualValues(t, 3, Cluster(c).Settings.GroupSize)
	require.EqualValues(t, 2, Members(c).Nodes[0].Group)

	c.Balance = &kringv1.Balance{
		Nodes: []*kringv1.Balance_Node{{NodeId: "n1", Load: 1, LoadShare: 2, Bytes: 3, BytesShare: 4}},
		Heavy: []*kringv1.HeavyPartition{{Partition: 0, Primary: "n1", Large: true, Bytes: 3}, {Partition: 7, Hot: true}},
	}
	require.Equal(t, &api.Amounts{Load: 1, LoadShare: 2, Bytes: 3, BytesShare: 4}, Members(c).Nodes[0].Amounts)
	spread := Cluster(c).Balance
	LocateHeavyPartitions(spread, &ring.Table{Partitions: []ring.Partition{{InSync: []ring.Replica{{Node: "n1"}, {Node: "n2"}}}}})
	require.Equal(t, []api.HeavyPartition{
		{Partition: 0, Primary: "n1", Large: true, Bytes: 3, Nodes: []string{"n1", "n2"}},
		{Partition: 7, Hot: true, Cooled: true},
	}, spread.Heavy)
}

func TestAPartitionWithAWeightIsHotOnlyWhileItHasLoad(t *testing.T) {
	for _, test := range []struct {
		name       string
		load, sum  float64
		note, text string
	}{
		{"hot", 13, 400, "1 hot", "1 hot partition"},
		{"idle cluster", 0, 0, "1 cooled", "1 cooled partition"},
		{"chance", 2, 400, "1 cooled", "1 cooled partition"},
		{"as all others", 50, 50_000, "1 cooled", "1 cooled partition"},
	} {
		c := &kringv1.GetClusterResponse{
			Settings: &kringv1.Settings{Partitions: 1024},
			Nodes:    []*kringv1.NodeInfo{{Member: &kringv1.Member{NodeId: "n1"}}},
			Balance: &kringv1.Balance{
				Load: test.sum, HotPartitions: 1,
				Heavy: []*kringv1.HeavyPartition{{Primary: "n1", Hot: true, Load: test.load}},
			},
		}
		cluster := Cluster(c)
		require.Equal(t, test.text, cluster.Balance.HeavyText(), test.name)
		require.Equal(t, test.note, LabeledMembers(c, &cluster).Nodes[0].Note, test.name)
	}
}

func clusterWithBalance(partitions uint32, b *kringv1.Balance) *kringv1.GetClusterResponse {
	return &kringv1.GetClusterResponse{
		Settings: &kringv1.Settings{Partitions: partitions}, Balance: b,
		Nodes: []*kringv1.NodeInfo{{Member: &kringv1.Member{NodeId: "n1"}}, {Member: &kringv1.Member{NodeId: "n2"}}},
	}
}

func TestAHotterPartitionCoolsNoOther(t *testing.T) {
	c := clusterWithBalance(64, &kringv1.Balance{Load: 10_000, HotPartitions: 2, Heavy: []*kringv1.HeavyPartition{
		{Partition: 1, Hot: true, Load: 9000}, {Partition: 2, Hot: true, Load: 300},
	}})
	require.False(t, Cluster(c).Balance.Heavy[1].Cooled, "the other partitions have 11 requests a second")
}

func TestANodesNoteDescribesItsOwnPartitions(t *testing.T) {
	c := clusterWithBalance(1024, &kringv1.Balance{Load: 900, HotPartitions: 2, Heavy: []*kringv1.HeavyPartition{
		{Partition: 1, Primary: "n1", Hot: true, Load: 500}, {Partition: 2, Primary: "n2", Hot: true},
	}})
	cluster := Cluster(c)
	nodes := LabeledMembers(c, &cluster).Nodes
	require.Equal(t, []string{"1 hot", "1 cooled"}, []string{nodes[0].Note, nodes[1].Note})
}
