package consensus

import (
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/proto/kverr"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testLogger writes to the standard error if KRING_TEST_LOG is set.
func testLogger(id string) *slog.Logger {
	if os.Getenv("KRING_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("c", id)
}

// startAlone starts a coordinator whose log has only these entries, and does not bootstrap it.
func startAlone(t *testing.T, entries ...*raft.Log) *Group {
	t.Helper()
	d, err := OpenDisk(t.TempDir(), "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	for _, entry := range entries {
		require.NoError(t, d.log.StoreLog(entry))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	g, err := Start(&Options{
		ID: "c1", ClusterName: "test", Listener: l, Advertise: l.Addr().String(), Timeout: time.Second, Logger: testLogger("c1"),
		Address: func(string) string { return "" }, MayJoin: func(string) bool { return true }, MajorityIsNew: func() bool { return true },
	}, d, &raft.MockFSM{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	return g
}

// A new coordinator may restart while it receives the log. Its log then names only the others, which does not show a removal.
func TestStartsBeforeItsLogNamesIt(t *testing.T) {
	others := []raft.Server{{ID: "c2", Address: "127.0.0.1:0"}}
	g := startAlone(t, &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: others})})
	servers, err := g.Servers()
	require.NoError(t, err)
	require.Equal(t, others, servers)
}

func TestRaftHasNoPipelines(t *testing.T) {
	g := startAlone(t)
	_, err := g.transport.AppendEntriesPipeline("c1", g.transport.LocalAddr())
	require.ErrorIs(t, err, raft.ErrPipelineReplicationNotSupported)
}

func TestProposeRefusesWhatCannotBeDecided(t *testing.T) {
	g := startAlone(t)
	_, err := g.Propose([]byte("command"))
	require.Equal(t, kverr.NotLeader, kverr.CodeOf(err))
	_, err = g.Propose(make([]byte, MaxCommandBytes+1))
	require.Equal(t, kverr.Internal, kverr.CodeOf(err))
	require.Zero(t, g.LastIndex())
}
