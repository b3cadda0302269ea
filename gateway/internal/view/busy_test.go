package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func TestBusyKeyNamesTheNodeThatAnswers(t *testing.T) {
	table := &ring.Table{Members: []ring.Member{{Node: "n1"}, {Node: "n2"}}, Partitions: []ring.Partition{{Primary: ring.Replica{Node: "n2"}}}}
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
