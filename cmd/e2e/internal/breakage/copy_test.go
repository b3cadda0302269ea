package breakage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCopyLive(t *testing.T) {
	from, to := t.TempDir(), filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.Mkdir(filepath.Join(from, "log"), 0o750))
	require.NoError(t, os.WriteFile(filepath.Join(from, "log", "1"), []byte("one"), 0o600))
	require.NoError(t, copyLiveDir(to, from, false))
	text, err := os.ReadFile(filepath.Join(to, "log", "1"))
	require.NoError(t, err)
	require.Equal(t, "one", string(text))

	// The owner has deleted a file after it was listed.
	entries, err := os.ReadDir(filepath.Join(from, "log"))
	require.NoError(t, err)
	gone := filepath.Join(from, "log", "1")
	require.NoError(t, os.Remove(gone))
	require.ErrorIs(t, copyEntry(to, from, gone, entries[0]), os.ErrNotExist)

	require.NoError(t, copyLiveDir(to, from, true))
	entries, err = os.ReadDir(to)
	require.NoError(t, err)
	require.Empty(t, entries)
}
