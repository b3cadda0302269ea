package store_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// TestSettings checks that the cluster's settings survive restarts. The store must refuse a damaged file, because it
// could contain a wrong number of partitions.
func TestSettings(t *testing.T) {
	fs := stopped(t)
	s, err := reopen(fs)
	require.NoError(t, err)
	require.Zero(t, s.Settings())
	first := ring.Settings{ClusterID: "a \"cluster\"", Partitions: 1024, Replicas: 3, MinInSync: 2}
	require.NoError(t, s.SetSettings(first))
	require.Error(t, s.SetSettings(ring.Settings{ClusterID: "x"}), "not valid")
	require.Equal(t, first, s.Settings())
	require.True(t, strings.HasPrefix(string(readFile(t, fs, fs.PathJoin("node", "SETTINGS"))), "kring-settings 1\n"),
		"releases without levels read it")
	second := first
	second.Replicas, second.Level, second.GroupSize = 5, clusterlevel.Groups, 5
	require.NoError(t, s.SetSettings(second))
	require.NoError(t, s.Close())

	s, err = reopen(fs)
	require.NoError(t, err)
	require.Equal(t, second, s.Settings())
	second.Fence = ring.Fence{Number: 7, Holder: 1 << 63, Mode: ring.FenceStandby, Promoted: true} // a rebuild must not open a standby
	require.NoError(t, s.SetSettings(second))
	require.NoError(t, s.Close())
	s, err = reopen(fs)
	require.NoError(t, err)
	require.Equal(t, second, s.Settings())
	require.NoError(t, s.Close())

	path := fs.PathJoin("node", "SETTINGS")
	whole := readFile(t, fs, path)
	for i := range whole {
		bad := append([]byte(nil), whole...)
		bad[i] ^= 1
		writeFile(t, fs, path, bad)
		_, err = reopen(fs)
		require.ErrorIs(t, err, store.ErrCorrupt, "byte %d", i)
	}
}
