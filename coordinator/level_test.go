package coordinator

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// withUnknown adds a field of a later release to m.
func withUnknown[M proto.Message](m M) M {
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 5000, protowire.VarintType), 1))
	return m
}

// TestFieldsOfLaterReleasesStopACoordinator: a coordinator that skipped a field would get another state than the
// others.
func TestFieldsOfLaterReleasesStopACoordinator(t *testing.T) {
	known := statetest.RegisterCommand("", statetest.Member(1))
	for name, cmd := range map[string]*kringv1.CoordinatorCommand{
		"a later level":  state.RaiseLevelTo(ring.NewestLevel + 1),
		"in the command": withUnknown(proto.CloneOf(known)),
		"deep inside": func() *kringv1.CoordinatorCommand {
			c := proto.CloneOf(known)
			withUnknown(c.GetRegister().GetMember())
			return c
		}(),
		"in a list": {Command: &kringv1.CoordinatorCommand_Form{Form: &kringv1.FormClusterCommand{
			Partitions: []*kringv1.Partition{{}, withUnknown(&kringv1.Partition{})},
		}}},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := proto.Marshal(cmd)
			require.NoError(t, err)
			m := newStateMachine(newMapFeed())
			r, ok := m.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: b}).(state.Result)
			require.True(t, ok)
			require.ErrorContains(t, r.Err, "start a newer release")
			require.Error(t, m.failure())

			state.DiscardUnknown(cmd.ProtoReflect())
			require.False(t, state.HasUnknown(cmd.ProtoReflect()), "what the leader proposes")
		})
	}
	_, err := state.Decode(mustMarshal(t, withUnknown(&kringv1.CoordinatorSnapshot{Format: state.LevelFormat})))
	require.ErrorContains(t, err, "newer")
	_, err = state.Decode(mustMarshal(t, &kringv1.CoordinatorSnapshot{Format: state.LevelFormat,
		Table: &kringv1.Table{Settings: &kringv1.Settings{Level: ring.NewestLevel + 1}}}))
	require.ErrorContains(t, err, "newer")
}

func mustMarshal(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	require.NoError(t, err)
	return b
}

// TestRaiseLevel checks that the cluster level rises only when an operator raises it and every member supports it.
// Afterwards older members are refused.
func TestRaiseLevel(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.found(clusterlevel.Floor, clusterlevel.Floor)
		raise := func() (*kringv1.RaiseLevelResponse, error) {
			resp, err := c.followers()[0].client().RaiseLevel(timeout(t), &kringv1.RaiseLevelRequest{})
			return resp, kverr.FromGRPC(err)
		}
		_, err := raise()
		statetest.Refused(t, kverr.Conflict, err)
		require.ErrorContains(t, err, "node n1 runs an older release")
		require.ErrorContains(t, err, "node n2 runs an older release")
		require.EqualValues(t, clusterlevel.Floor, c.leader().coordinator.mapFeed.table().Settings.Level)

		for i := range 2 {
			n := newNode(i + 1)
			n.clusterID, n.member.BootCount = c.leader().coordinator.fsm.clusterID(), 2
			_, err := n.register(t, c.processes[0])
			require.NoError(t, err)
			n.beat(t, c)
		}
		resp, err := raise()
		require.NoError(t, err)
		require.EqualValues(t, ring.NewestLevel, resp.GetLevel().GetNow())
		require.Empty(t, resp.GetLevel().GetHeldBack())

		old := newNode(3)
		old.newestLevel = clusterlevel.Floor
		_, err = old.register(t, c.processes[0])
		statetest.Refused(t, kverr.WrongCluster, err)
		require.ErrorContains(t, err, "start it with a newer release")
		_, err = c.leader().client().Heartbeat(timeout(t), &kringv1.HeartbeatRequest{Id: "g1", Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY})
		statetest.Refused(t, kverr.WrongCluster, kverr.FromGRPC(err))
	})
}
