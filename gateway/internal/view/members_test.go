package view

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestOldValuesAreNotPresented(t *testing.T) {
	c := &kringv1.GetClusterResponse{
		Formed: true, Coordinators: []*kringv1.CoordinatorInfo{{Leader: true}}, Balance: &kringv1.Balance{},
		Nodes: []*kringv1.NodeInfo{{}, {Suspect: true, LastHeartbeatMillisAgo: 4000}, {Down: new(true)}},
	}
	for i, id := range []string{"n1", "n2", "n3"} {
		c.Nodes[i].Member = &kringv1.Member{NodeId: id, State: kringv1.MemberState_MEMBER_STATE_UP}
		c.Nodes[i].Load = &kringv1.Load{WritesPerSecond: 50}
		c.Nodes[i].Utilization = &kringv1.Utilization{}
		c.Balance.Nodes = append(c.Balance.Nodes, &kringv1.Balance_Node{NodeId: id, Load: 50})
	}
	shown := func() (labels, withLoad []string) {
		for _, n := range LabeledMembers(c, nil).Nodes {
			labels = append(labels, n.Label)
			if n.Report.Load != nil || n.Amounts != nil || n.Utilization != nil {
				withLoad = append(withLoad, n.Node)
			}
		}
		return labels, withLoad
	}
	labels, withLoad := shown()
	require.Equal(t, []string{"up", "suspect", "down"}, labels)
	require.Equal(t, []string{"n1"}, withLoad)
	require.NotNil(t, Cluster(c).Gateways)

	c.Coordinators[0].Leader = false
	labels, withLoad = shown()
	require.Equal(t, []string{"unknown", "unknown", "down"}, labels)
	require.Empty(t, withLoad)
	require.Nil(t, Cluster(c).Gateways)
	require.Nil(t, Cluster(c).Partitions.Offline)

	table := &ring.Table{Members: []ring.Member{{Node: "n1", State: ring.MemberUp}}}
	require.Equal(t, "unknown", MembersOfTable(table, errors.New("no answer")).Nodes[0].Label)
}
