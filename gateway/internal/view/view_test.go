package view

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestEveryKindHasAName checks that no answer can have an empty kind, state or type.
func TestEveryKindHasAName(t *testing.T) {
	for number := range kringv1.OperationKind_name {
		require.Equal(t, number != 0, OperationKinds[kringv1.OperationKind(number)] != "", "%d", number)
	}
	for number := range kringv1.OperationState_name {
		require.Equal(t, number != 0, operationStates[kringv1.OperationState(number)] != "", "%d", number)
	}
	for number := range kringv1.Event_Type_name {
		require.Equal(t, number != 0, EventTypes[kringv1.Event_Type(number)] != "", "%d", number)
	}
}

func TestCheckedNamesTheOldestCheck(t *testing.T) {
	node := func(copies uint32, checked int64, checking bool) *kringv1.NodeInfo {
		return &kringv1.NodeInfo{Copies: copies, Load: &kringv1.Load{CheckedUnixMillis: checked, Checking: checking}}
	}
	require.Nil(t, viewChecked([]*kringv1.NodeInfo{{Copies: 1}}))
	require.Equal(t, &api.Checked{Oldest: time.UnixMilli(2000).UTC(), Never: 1, Running: 1},
		viewChecked([]*kringv1.NodeInfo{node(1, 3000, false), node(1, 2000, false), node(0, 1000, false), node(1, 0, true)}))
}

func TestClusterNamesClashes(t *testing.T) {
	v := Cluster(&kringv1.GetClusterResponse{Clashes: []*kringv1.GetClusterResponse_Clash{
		{Member: "node n1", Address: "10.0.0.1:7202", Others: []string{"10.0.0.9:7202"}},
	}})
	require.Equal(t, []api.Clash{{Member: "node n1", Address: "10.0.0.1:7202", Others: []string{"10.0.0.9:7202"}}}, v.Clashes)
}

func TestAllAnswersAgreeOnWhoIsDown(t *testing.T) {
	draining := &kringv1.Member{NodeId: "n1", State: kringv1.MemberState_MEMBER_STATE_DRAINING}
	for want, nodes := range map[string][]*kringv1.NodeInfo{
		"down":     {{Down: new(true), Suspect: true, GossipAlive: true}},
		"suspect":  {{Down: new(false), Suspect: true}},
		"draining": {{Down: new(false), GossipAlive: true}},
	} {
		for _, n := range nodes {
			n.Member, n.Copies = draining, 1
			response := &kringv1.GetClusterResponse{Nodes: []*kringv1.NodeInfo{n}}
			c, node, kind := Cluster(response), LabeledMembers(response, nil).Nodes[0], "draining"
			for _, p := range c.NodeProblems {
				kind = p.Kind
			}
			require.Equal(t, []any{want, want, want == "down", "draining"}, []any{node.Label, kind, c.Nodes.Up == 0, node.State})
		}
	}
}

func TestALostZoneIsNamed(t *testing.T) {
	zones := []string{"a/machine=1", "a/machine=2", "b", "machine=4"}
	for down, want := range map[string][]string{"1100": {"a"}, "1110": {"a", "b"}, "1000": nil, "0001": nil, "1111": nil} {
		response := &kringv1.GetClusterResponse{Formed: true}
		for i, zone := range zones {
			response.Nodes = append(response.Nodes, &kringv1.NodeInfo{Member: &kringv1.Member{Zone: zone}, Down: new(down[i] == '1')})
		}
		c := Cluster(response)
		require.ElementsMatch(t, want, c.LostZones, down)
		require.Equal(t, want != nil, strings.Contains(c.Summary(), "zone a down"), c.Summary())
	}
}
