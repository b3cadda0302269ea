package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestAReplacementWaitsForTheFirstHeartbeatOfItsSuccessor(t *testing.T) {
	control := &state.Control{Open: []*kringv1.Operation{{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "n5", State: state.OpRunning}}}
	require.Equal(t, map[ring.NodeID]bool{"n3": true}, Held(control, View{"n5": {Health: Suspect, Unheard: true}}))
	require.Empty(t, Held(control, View{"n5": {}}))
	require.Empty(t, Held(control, View{"n5": {Health: Failed}}))
}
