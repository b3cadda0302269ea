//go:build unix

package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOwner: what root creates in the directory of a service belongs to the service.
func TestOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change owners")
	}
	dir := t.TempDir()
	require.NoError(t, os.Chown(dir, 61999, 61998))
	made := filepath.Join(dir, "kring", "c1")
	found, err := ownerOf(made)
	require.NoError(t, err)
	require.Equal(t, owner{61999, 61998}, found)
	require.NoError(t, os.MkdirAll(made, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(made, "log"), nil, 0o600))
	require.NoError(t, found.chownAll(made))
	for _, path := range []string{made, filepath.Join(made, "log")} {
		now, err := ownerOf(path)
		require.NoError(t, err)
		require.Equal(t, found, now)
	}
}
