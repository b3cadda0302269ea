package coordinator

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestReplicasAgree checks that every coordinator gets the same state from the same log, with any batches and
// snapshots.
func TestReplicasAgree(t *testing.T) {
	slowtest.Mark(t)
	operations, events := 0, 0
	defer func() { require.Positive(t, operations); require.Positive(t, events) }()
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		single, batched, restored := newStateMachine(newMapFeed()), newStateMachine(newMapFeed()), newStateMachine(newMapFeed())
		var log []*raft.Log
		for i := range 400 {
			cmd := statetest.RandomCommand(r, single.state.Table)
			if r.IntN(3) == 0 {
				cmd = statetest.RandomOperation(r, single.state.Table, uint64(i+2))
			}
			cmd.KeepsEvents = r.IntN(8) > 0
			if i == 0 {
				cmd = statetest.MintCommand(8, 3, 2)
			}
			data, err := proto.Marshal(cmd)
			require.NoError(t, err)
			entry := &raft.Log{Index: uint64(i + 2), Type: raft.LogCommand, Data: data}
			single.Apply(entry)
			log = append(log, entry)
		}
		for rest := log; len(rest) > 0; {
			n := 1 + r.IntN(min(64, len(rest)))
			require.Len(t, batched.ApplyBatch(rest[:n]), n)
			restored.ApplyBatch(rest[:n])
			rest = rest[n:]
			if r.IntN(4) == 0 {
				restored = throughSnapshot(t, restored)
			}
		}
		want, err := state.Encode(single.state)
		require.NoError(t, err)
		for name, m := range map[string]*stateMachine{"batched": batched, "restored": restored} {
			got, err := state.Encode(m.state)
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, got), "seed %d: %s differs", seed, name)
			require.Equal(t, single.mapFeed.table(), m.mapFeed.table(), fmt.Sprintf("seed %d: %s published another table", seed, name))
		}
		require.Greater(t, single.mapFeed.table().Version, uint64(20), "seed %d did nothing", seed)
		operations += len(single.state.Operations.List)
		events += len(single.state.Events)
	}
}

type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "memory" }
func (*memorySink) Cancel() error { return nil }
func (*memorySink) Close() error  { return nil }

func throughSnapshot(t *testing.T, m *stateMachine) *stateMachine {
	t.Helper()
	s, err := m.Snapshot()
	require.NoError(t, err)
	var sink memorySink
	require.NoError(t, s.Persist(&sink))
	s.Release()
	out := newStateMachine(newMapFeed())
	require.NoError(t, out.Restore(io.NopCloser(&sink.Buffer)))
	return out
}

func TestUnknownCommandStopsTheMachine(t *testing.T) {
	m := newStateMachine(newMapFeed())
	data, err := proto.Marshal(&kringv1.CoordinatorCommand{UnixMillis: 3})
	require.NoError(t, err)
	r := m.Apply(&raft.Log{Index: 2, Type: raft.LogCommand, Data: data}).(state.Result)
	require.ErrorContains(t, r.Err, "newer release")
	<-m.fatal
	_, err = m.Snapshot()
	require.Error(t, err, "a state with a hole must not be kept")
	data, err = proto.Marshal(statetest.MintCommand(4, 1, 1))
	require.NoError(t, err)
	require.Error(t, m.Apply(&raft.Log{Index: 3, Type: raft.LogCommand, Data: data}).(state.Result).Err)
	require.Empty(t, m.mapFeed.table().Settings.ClusterID)
}

func TestSnapshotsOfOtherFormatsAreRefused(t *testing.T) {
	for _, b := range [][]byte{nil, {0xff}, func() []byte {
		b, err := proto.Marshal(&kringv1.CoordinatorSnapshot{Format: state.LevelFormat + 1})
		require.NoError(t, err)
		return b
	}()} {
		require.Error(t, newStateMachine(newMapFeed()).Restore(io.NopCloser(bytes.NewReader(b))))
	}
}
