package view

import (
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
