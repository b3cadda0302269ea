package member

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestNodeLeavesOtherDirectoriesAlone: a node refuses the directory of a coordinator, and one that a coordinator uses.
func TestNodeLeavesOtherDirectoriesAlone(t *testing.T) {
	slowtest.Mark(t)
	open := func(dir string) error {
		m, err := NewNode(NodeConfig{
			CommonConfig: CommonConfig{ID: "n1", ClusterName: "test", Gossip: loopback, Logger: slog.New(slog.DiscardHandler)}, Data: dir, Listen: loopback,
		})
		if err == nil {
			require.NoError(t, m.Abandon())
		}
		return err
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "coordinator.json"), nil, 0o600))
	require.ErrorIs(t, open(dir), datadir.ErrForeign)
	names, err := datadir.ListNames(dir)
	require.NoError(t, err)
	require.Equal(t, []string{"coordinator.json"}, names)

	used := t.TempDir()
	lock, err := datadir.Lock(used, false) // as a coordinator of any release does
	require.NoError(t, err)
	require.ErrorIs(t, open(used), datadir.ErrInUse)
	require.NoError(t, lock.Close())
	require.NoError(t, open(used))
}

// TestCoordinatorLeavesOtherDirectoriesAlone: a coordinator refuses the directory of a node before it joins gossip, which
// would write the members' addresses there.
func TestCoordinatorLeavesOtherDirectoriesAlone(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "IDENTITY"), nil, 0o600))
	m, err := NewCoordinator(CoordinatorConfig{
		CommonConfig: CommonConfig{ID: "c1", ClusterName: "test", Gossip: loopback, Logger: slog.New(slog.DiscardHandler)},
		Data:         dir, Listen: loopback, Raft: loopback, BootstrapCoordinators: 1, BootstrapNodes: 1, Partitions: 16, Replicas: 1, MinInSync: 1,
	})
	if err == nil {
		require.NoError(t, m.Abandon())
	}
	require.ErrorIs(t, err, datadir.ErrForeign)
}
