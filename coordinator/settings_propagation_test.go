package coordinator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

func TestChangeOfTheSettingsIsDoneOnlyIfTheNodesObey(t *testing.T) {
	for name, c := range map[string]struct {
		state ring.MemberState
		beat  nodeHeartbeat
		fails string
	}{
		"obeys":         {ring.MemberUp, nodeHeartbeat{tableVersion: 5}, ""},
		"is down":       {ring.MemberDown, nodeHeartbeat{tableVersion: 4}, ""},
		"lags":          {ring.MemberUp, nodeHeartbeat{tableVersion: 4}, "have not confirmed"},
		"keeps its own": {ring.MemberUp, nodeHeartbeat{tableVersion: 5, concerns: []*kringv1.Concern{{Kind: string(concern.SetBack)}}}, "keeps its own"},
	} {
		h, table := newHeartbeatTracker(time.Second, time.Second, 0), &ring.Table{Version: 5, Members: []ring.Member{{Node: "n1", State: c.state}}}
		h.nodes["n1"] = c.beat
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := h.awaitTablePropagation(ctx, func() *ring.Table { return table }); c.fails == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.fails, name)
		}
	}
}

func TestNewLimitsWaitForTheNextHeartbeatOfLiveNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := newHeartbeatTracker(time.Second, time.Second, 0), time.Now()
		h.nodes["live"], h.nodes["dead"] = nodeHeartbeat{receivedAt: began}, nodeHeartbeat{receivedAt: began.Add(-time.Minute)}
		time.AfterFunc(190*time.Millisecond, func() { assert.NoError(t, h.recordHeartbeat(&kringv1.HeartbeatRequest{Id: "live"}, time.Now())) })
		h.awaitNextHeartbeats(t.Context(), &ring.Table{Members: []ring.Member{{Node: "dead"}, {Node: "live"}}})
		require.Equal(t, 200*time.Millisecond, time.Since(began))
	})
}

func TestChangeOfTheTokensWaitsForExactlyTheMembers(t *testing.T) {
	h := newHeartbeatTracker(time.Second, time.Second, 0)
	h.nodes["current"], h.nodes["lagging"], h.nodes["removed"] = nodeHeartbeat{accessVersion: 5}, nodeHeartbeat{accessVersion: 4}, nodeHeartbeat{accessVersion: 4}
	table := &ring.Table{Members: []ring.Member{{Node: "current"}, {Node: "lagging"}, {Node: "unseen"}}}
	require.Equal(t, []string{"node lagging", "node unseen"}, h.membersWithStaleTokens(table, 5, time.Now()))

	for _, stopped := range []ring.MemberState{ring.MemberDown, ring.MemberDraining} {
		table.Members[1].State, table.Members[2].State = stopped, stopped
		table.Partitions = []ring.Partition{{InSync: []ring.Replica{{Node: "lagging"}}}}
		require.Equal(t, []string{"node lagging"}, h.membersWithStaleTokens(table, 5, time.Now()), "the other one has no copies")
	}
}
