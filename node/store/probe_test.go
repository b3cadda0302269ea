package store

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestProbeLeavesTheReserveAsItIs(t *testing.T) {
	dir := t.TempDir()
	s, err := New(dir, Options{Node: "n1"})
	require.NoError(t, err)
	s.Start(func(Position, error) {})
	d := s.(*diskStore)
	await.Until(t, "there is a reserve", func() bool {
		done, err := d.Probe()
		require.NoError(t, err)
		return done
	})
	reserve, err := os.ReadFile(filepath.Join(dir, ballastFile))
	require.NoError(t, err)
	require.Equal(t, make([]byte, ballastBytes), reserve)

	require.True(t, d.ballast.release())
	require.NoError(t, s.Close())
	_, err = d.Probe()
	require.ErrorIs(t, err, ErrClosed)
}
