package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestSlowNodesAreConcerns(t *testing.T) {
	c := healthy()
	c.Slow = map[ring.NodeID]string{"n2": "its network is slow"}
	c.State.Table.Members[2].Sidelined = true
	c.State.Sidelining = &kringv1.Sidelining{Nodes: []*kringv1.Sideline{{NodeId: "n3", Reason: "its disk is slow", HoldMillis: 15_000}}}
	all := Concerns(&c.Input, nil)
	require.Len(t, all, 2)
	require.Equal(t, "node n3 is sidelined: its disk is slow", all[0].GetReason())
	require.True(t, all[0].GetDegrades())
	require.Equal(t, "node n2 is slow: its network is slow", all[1].GetReason())
	require.Contains(t, all[1].GetRemedy(), "too many other nodes")
}

func TestNoRecoveryIsAdvisedForNodesThatMayRun(t *testing.T) {
	c := healthy()
	c.down(n1, n2)
	c.View["n3"] = plan.Condition{Health: plan.Failed, MayRun: true}
	_, waits := Partitions(&c.Input)
	require.Len(t, waits, 1)
	require.NotContains(t, waits[0].GetRemedy(), "recover")
}
