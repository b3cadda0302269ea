package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestADrainingNodeIsDownAsAnyOther(t *testing.T) {
	const none, down, up = kringv1.Event_TYPE_UNSPECIFIED, kringv1.Event_TYPE_NODE_DOWN, kringv1.Event_TYPE_NODE_UP
	view := func(h plan.Health) plan.View { return plan.View{"n1": {Health: h, Silence: time.Second}} }
	for name, test := range map[string]struct {
		state     ring.MemberState
		last, due kringv1.Event_Type
		view      plan.View
		since     int64 // 0: not down
	}{
		"it runs":                       {ring.MemberDraining, up, none, view(plan.Healthy), 0},
		"it is late":                    {ring.MemberDraining, up, none, view(plan.Suspect), 0},
		"it fails":                      {ring.MemberDraining, up, down, view(plan.Failed), 8000},
		"it failed before its drain":    {ring.MemberDraining, down, none, view(plan.Failed), 500},
		"a new leader suspects it":      {ring.MemberDraining, down, none, view(plan.Suspect), 500},
		"this coordinator only follows": {ring.MemberDraining, down, none, nil, 500},
		"it returns":                    {ring.MemberDraining, down, up, view(plan.Healthy), 0},
		"the map decides for others":    {ring.MemberUp, up, none, view(plan.Failed), 0},
		"the map says down":             {ring.MemberDown, down, none, view(plan.Failed), 400},
	} {
		s := &state.State{
			Table:       &ring.Table{Members: []ring.Member{{Node: "n1", State: test.state}}},
			MemberSince: map[ring.NodeID]int64{"n1": 400},
			Events:      []*kringv1.Event{{Type: down, NodeId: "n1", UnixMillis: 100}, {Type: test.last, NodeId: "n1", UnixMillis: 500}},
		}
		now, due := time.UnixMilli(9000), none
		require.Equal(t, test.since, downSince(s, test.view, now)["n1"], name)
		for _, e := range drainingNodeEvents(s, test.view, now) {
			due, s.Events = e.GetType(), append(s.Events, e)
		}
		require.Equal(t, test.due, due, name)
		require.Empty(t, drainingNodeEvents(s, test.view, now), "%s: one event is enough", name)
	}
}
