package durable

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/datadir"
)

// requireOnlyFile checks a file, and that its directory holds nothing else.
func requireOnlyFile(t *testing.T, path, want string, mode fs.FileMode) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, string(text))
	info, err := os.Lstat(path)
	require.NoError(t, err)
	require.Equal(t, mode, info.Mode())
	entries, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, entries, 1)
}

func TestOnlyACompleteFileReplacesTheOldOne(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b", "file")
	require.NoError(t, MkdirAll(filepath.Dir(path)))
	require.NoError(t, WriteFile(path, []byte("old"), 0o640))
	err := ReplaceFile(path, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, "half")
		require.NoError(t, err)
		return syscall.ENOSPC
	})
	require.ErrorIs(t, err, syscall.ENOSPC)
	requireOnlyFile(t, path, "old", 0o640)
	require.NoError(t, WriteFile(path, []byte("new"), 0o600))
	requireOnlyFile(t, path, "new", 0o600)
}

func TestSymbolicLinks(t *testing.T) {
	link, target := filepath.Join(t.TempDir(), "link"), filepath.Join(t.TempDir(), "target")
	require.NoError(t, os.Symlink(target, link))
	require.NoError(t, WriteFile(link, []byte("followed"), 0o644))
	require.NoError(t, WriteFileWithTempPrefix(link, ".partial-", []byte("replaced")))
	requireOnlyFile(t, target, "followed", 0o644)
	requireOnlyFile(t, link, "replaced", 0o600)

	loop := filepath.Join(t.TempDir(), "loop")
	require.NoError(t, os.Symlink("loop", loop))
	require.ErrorContains(t, WriteFile(loop, nil, 0o600), "too many symbolic links")
}

// A member that crashes while it writes its first file must accept the directory at its next start.
func TestTemporaryFileIsNotForeign(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, ReplaceFile(filepath.Join(dir, "coordinator.json"), 0o640, func(io.Writer) error {
		return datadir.CheckDir(datadir.Coordinator, dir)
	}))
}
