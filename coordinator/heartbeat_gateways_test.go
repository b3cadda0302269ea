package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/ring"
)

func TestOnlyGatewaysThatHaveStoppedAreForgotten(t *testing.T) {
	heard := time.Unix(1000, 0)
	later := heard.Add(time.Second)
	type processes = map[gossip.Role]gossip.Member
	stopped := gossip.Member{Leaving: true, Since: later}
	stoppedEarlier := gossip.Member{Leaving: true, Since: heard.Add(-time.Second)}
	for name, test := range map[string]struct {
		known  processes
		listed int
	}{
		"stopped":                    {processes{gossip.RoleGateway: stopped}, 0},
		"stopped with its node":      {processes{gossip.RoleNode: stopped}, 0},
		"a node with its ID stopped": {processes{gossip.RoleNode: stopped, gossip.RoleGateway: {Alive: true}}, 1},
		"crashed or cut off":         {processes{gossip.RoleGateway: {Since: later}}, 1},
		"started again":              {processes{gossip.RoleGateway: stoppedEarlier}, 1},
		"unknown to gossip":          {nil, 1},
	} {
		h := newHeartbeatTracker(time.Second, time.Second, 0)
		require.NoError(t, h.recordGatewayHeartbeat("g1", gatewayHeartbeat{receivedAt: heard}))
		h.forgetStoppedGateways(func(role gossip.Role, _ string) (gossip.Member, bool) {
			m, ok := test.known[role]
			return m, ok
		})
		require.Len(t, h.gatewayList(later), test.listed, name)
		require.Len(t, h.membersWithStaleTokens(&ring.Table{}, 7, later), test.listed, name)
	}
}
