package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

var epochStart = time.Unix(1000, 0)

func after(millis int) time.Time { return epochStart.Add(time.Duration(millis) * time.Millisecond) }

func TestStatesFollowHealth(t *testing.T) {
	table := statetest.Formed(t).State.Table
	down := table.Members[1]
	down.State = ring.MemberDown
	table = table.WithMember(table.Version+1, down)
	draining := table.Members[2]
	draining.State = ring.MemberDraining
	table = table.WithMember(table.Version+1, draining)
	states := func(h Health) map[string]kringv1.MemberState {
		v := View{}
		for i := range table.Members {
			v[table.Members[i].Node] = Condition{Health: h}
		}
		out := map[string]kringv1.MemberState{}
		for _, c := range StateChanges(table, v) {
			out[c.GetNodeId()] = c.GetState()
		}
		return out
	}
	require.Equal(t, map[string]kringv1.MemberState{"n2": kringv1.MemberState_MEMBER_STATE_UP}, states(Healthy))
	require.Empty(t, states(Suspect))
	require.Equal(t, map[string]kringv1.MemberState{
		"n1": kringv1.MemberState_MEMBER_STATE_DOWN, "n4": kringv1.MemberState_MEMBER_STATE_DOWN,
	}, states(Failed))
}
