package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// TestAStartingNodeIsNeverDown lets an old leader look at each step of a registration.
func TestAStartingNodeIsNeverDown(t *testing.T) {
	const now = 60000
	restart, newDisk := statetest.Member(1), statetest.Member(1)
	restart.BootCount, newDisk.StoreId = 2, 77
	for name, m := range map[string]*kringv1.Member{"join": statetest.Member(5), "restart": restart, "new disk": newDisk} {
		t.Run(name, func(t *testing.T) {
			s, h := statetest.Formed(t), listener()
			beats(t, h, 0, 200, nil, 1)
			beats(t, h, now-5000, now, silentPeers("n1"), 2, 3, 4)
			member := ringpb.ToMember(m)
			health := func(at int) plan.Health {
				return h.healthView(s.State.Table, func(ring.NodeID) bool { return false }, after(at))[member.Node].Health
			}
			h.beginRegistration(pendingRegistrationOf(&member), after(now))
			if member.Node == "n1" {
				require.Equal(t, plan.Failed, health(now), "the earlier start is not excused")
			}
			s.Must(statetest.RegisterCommand("", m))
			require.Equal(t, plan.Suspect, health(now))
			require.Equal(t, plan.Failed, health(now+int(pendingRegistrationTimeout.Milliseconds())), "the excuse ends")
			h.recordRegistration(&kringv1.RegisterRequest{Member: m}, after(now))
			h.endRegistration(pendingRegistrationOf(&member))
			require.Equal(t, plan.Healthy, health(now))
		})
	}
}

// The leader has lost its majority during a registration, and is elected again. The node has died meanwhile.
func TestPendingRegistrationEndsWithTheLeadership(t *testing.T) {
	table, h := statetest.Formed(t).State.Table, listener()
	h.beginRegistration(pendingRegistrationOf(table.Member("n1")), after(0))
	h.stopListening()
	h.startListening(after(1000))
	require.Equal(t, plan.Suspect, h.healthView(table, gossipAlive, after(1000))["n1"].Health)
	beats(t, h, 1000, 5000, nil, 2, 3, 4)
	require.Equal(t, plan.Failed, h.healthView(table, gossipAlive, after(5000))["n1"].Health)
}
