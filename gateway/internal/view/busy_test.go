package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func TestBusyKeyNamesTheNodeThatAnswers(t *testing.T) {
	table := onePartition()
	follower, primary := &kringv1.GetBusyResponse{Keys: []*traffic.Row{{Key: []byte("k"), ReadsPerSecond: 100}}}, &kringv1.GetBusyResponse{}
	node := func() string {
		return Busy(table, []client.NodeBusy{{Node: "n2", Busy: primary}, {Node: "n1", Busy: follower}}, 10).Keys[0].Node
	}
	require.Equal(t, "n2", node())
	table.Members[0].Zone = "a"
	require.Empty(t, node())
	follower.Partitions, primary.Partitions = []*traffic.Row{{ReadsPerSecond: 90}}, []*traffic.Row{{ReadsPerSecond: 10}}
	require.Equal(t, "n1", node())
}

// onePartition has its primary on n2, and a follower on n1.
func onePartition() *ring.Table {
	return &ring.Table{
		Members:    []ring.Member{{Node: "n1"}, {Node: "n2"}, {Node: "n3"}},
		Partitions: []ring.Partition{{Primary: ring.Replica{Node: "n2"}, InSync: []ring.Replica{{Node: "n1"}, {Node: "n2"}}}},
	}
}

func TestKeysOfTransactionsShowAtTheirPrimary(t *testing.T) {
	table := onePartition()
	table.Members[0].Zone = "a"
	counted := func(node ring.NodeID, reads, writes float64) client.NodeBusy {
		return client.NodeBusy{Node: node, Busy: &kringv1.GetBusyResponse{Partitions: []*traffic.Row{{ReadsPerSecond: reads, WritesPerSecond: writes}}}}
	}
	v := Busy(table, []client.NodeBusy{counted("n1", 0, 100), counted("n2", 10, 20), counted("n3", 40, 0)}, 10)
	require.Equal(t, []api.BusyPartition{{Node: "n2", ReadsPerSecond: 50, WritesPerSecond: 120}}, v.Partitions)
}
