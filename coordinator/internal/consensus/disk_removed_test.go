package consensus

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

// A coordinator can learn of its removal while it saves the ID of the cluster. The race detector checks this test.
func TestRemovalIsReportedWhileTheClusterIsSaved(t *testing.T) {
	d, err := OpenDisk(t.TempDir(), "c1", slog.New(slog.DiscardHandler), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	removed := make(chan error, 1)
	go func() { removed <- d.RemovedError() }()
	require.NoError(t, d.SetCluster("blue"))
	require.ErrorContains(t, <-removed, "c1 was removed")
	require.Equal(t, "blue", d.Cluster())
}
