package state_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// oneMove takes a copy of partition 0 from a draining follower to the node that has none. The state passes through a
// snapshot after each step.
type oneMove struct {
	*statetest.Scribe
	t        *testing.T
	from, to ring.Replica
	drain    uint64
}

func newMove(t *testing.T) *oneMove {
	m := &oneMove{Scribe: statetest.Formed(t), t: t}
	m.Must(state.RaiseLevelTo(clusterlevel.Intents))
	p := m.State.Table.Partitions[0]
	for i := range m.State.Table.Members {
		if r := m.State.Table.Members[i].Replica(); !p.IsInSync(r) {
			m.to = r
		} else if r != p.Primary {
			m.from = r
		}
	}
	m.drain = m.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: string(m.from.Node)}).GetId()
	return m
}

// change removes r from partition 0, and then adds it to the set that into returns, unless into is nil.
func (m *oneMove) change(
	r ring.Replica, into func(*ring.Partition) *[]ring.Replica, plan *kringv1.ChangePartitionCommand,
) {
	p := m.State.Table.Partitions[0].Clone()
	p.InSync, p.Joining = statetest.RemoveNode(p.InSync, r.Node), statetest.RemoveNode(p.Joining, r.Node)
	if into != nil {
		*into(&p) = append(slices.Clone(*into(&p)), r)
	}
	change := statetest.OneChange(p, ring.Replica{})
	change.Inputs, change.Moves = plan.GetInputs(), plan.GetMoves()
	require.NoError(m.t, m.ApplyAll(statetest.ChangesCommand(change))[0].Err)
	m.ThroughSnapshot()
}

func joining(p *ring.Partition) *[]ring.Replica { return &p.Joining }
func inSync(p *ring.Partition) *[]ring.Replica  { return &p.InSync }

func (m *oneMove) begin() {
	m.change(m.to, joining, &kringv1.ChangePartitionCommand{Inputs: 7, Moves: []*kringv1.PlannedMove{
		{From: string(m.from.Node), To: string(m.to.Node), Reason: "drain", Bytes: 100},
	}})
}

func (m *oneMove) arrive() { m.change(m.to, inSync, nil) }

func TestAnOperationCountsACopyThatHasArrivedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		steps func(*oneMove)
		moved uint32
	}{
		"begun":   {func(*oneMove) {}, 0},
		"dropped": {func(m *oneMove) { m.change(m.to, nil, nil) }, 0},
		"arrived": {(*oneMove).arrive, 1},
		"second attempt": {func(m *oneMove) {
			m.change(m.to, nil, nil)
			m.begin()
			m.arrive()
		}, 1},
		"behind again": {func(m *oneMove) {
			m.arrive()
			m.change(m.to, joining, nil)
		}, 0},
		"in sync on a node that is down": {func(m *oneMove) {
			m.arrive()
			m.Mark(20, ring.MemberDown, m.to.Node)
		}, 0},
		"caught up after a restart": {func(m *oneMove) {
			m.arrive()
			m.change(m.to, joining, nil)
			m.arrive()
		}, 1},
		"replaced, and moved again": {func(m *oneMove) {
			m.arrive()
			m.change(m.to, nil, nil)
			m.begin()
			m.arrive()
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMove(t)
			m.begin()
			c.steps(m)
			m.Must(statetest.OpChangeCommand(m.drain, state.OpCanceled, ""))
			moved := m.Operation(m.drain).GetMoved()
			require.Equal(t, c.moved, moved.GetCopies())
			require.EqualValues(t, 100*c.moved, moved.GetBytes())
		})
	}
}

func TestAnIntentLastsUntilItsMoveHasEnded(t *testing.T) {
	m := newMove(t)
	m.begin()
	m.Must(statetest.OpChangeCommand(m.drain, state.OpCanceled, ""))
	m.arrive()
	require.EqualValues(t, m.from.Node, m.State.Intents.Of(0).GetMoves()[0].GetFrom())

	m.change(m.from, nil, &kringv1.ChangePartitionCommand{Inputs: 7})
	require.Empty(t, m.State.Intents.Of(0).GetMoves())
	require.Equal(t, []string{string(m.from.Node), string(m.to.Node)}, m.State.Intents.Of(0).GetVisited())

	m.change(m.to, nil, &kringv1.ChangePartitionCommand{Inputs: 8})
	require.Nil(t, m.State.Intents.Of(0), "other inputs may return a copy")
}

func TestASnapshotWithAnIntentForNoPartitionIsRefused(t *testing.T) {
	var snapshot kringv1.CoordinatorSnapshot
	require.NoError(t, proto.Unmarshal(statetest.Formed(t).Encoded(), &snapshot))
	snapshot.Intents = []*kringv1.PartitionIntent{{Partition: 16}}
	b, err := proto.Marshal(&snapshot)
	require.NoError(t, err)
	_, err = state.Decode(b)
	require.ErrorContains(t, err, "an intent for partition 16 of 16")
}
