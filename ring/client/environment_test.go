package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTokenOfTheEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	t.Setenv("KRING_TOKEN", "")
	t.Setenv("KRING_TOKEN_FILE", file)
	require.Empty(t, environmentToken())
	require.NoError(t, os.WriteFile(file, []byte("of-the-file\n"), 0o600))
	require.Equal(t, "of-the-file", environmentToken())
	t.Setenv("KRING_TOKEN", "of-the-variable")
	require.Equal(t, "of-the-variable", environmentToken())
}
