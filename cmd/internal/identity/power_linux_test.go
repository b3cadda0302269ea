package identity

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIdentitiesSurviveAPowerCut(t *testing.T) {
	image := filepath.Join(t.TempDir(), "image")
	if out, err := exec.CommandContext(t.Context(), "mkfs.ext4", "-q", "-E", "lazy_itable_init=0", image, "8M").CombinedOutput(); err != nil {
		t.Skipf("needs mkfs.ext4: %v: %s", err, out)
	}
	disk, err := mountImage(t, image)
	if err != nil {
		t.Skipf("needs root and loop devices: %v", err)
	}
	// The image has only what the file system has written to its device, as a disk has after a power cut.
	requireDurable := func() {
		t.Helper()
		blocks, err := os.ReadFile(image)
		require.NoError(t, err)
		cut := filepath.Join(t.TempDir(), "image")
		require.NoError(t, os.WriteFile(cut, blocks, 0o600))
		restarted, err := mountImage(t, cut)
		require.NoError(t, err)
		require.Equal(t, filesBelow(t, disk), filesBelow(t, restarted))
	}

	dir := filepath.Join(disk, "kring", "certs")
	a, err := NewAuthority("prod", year)
	require.NoError(t, err)
	require.NoError(t, Write(dir, a.Identities(), a.ClientCAs()))
	requireDurable()
	for _, want := range []RotationStep{StepAcceptNew, StepPresentNew, StepRequireNew} {
		step, err := Rotate(dir, year)
		require.NoError(t, err)
		require.Equal(t, want, step)
		requireDurable()
	}
}

// mountImage turns off the flushes with which ext4 hides a missing sync.
func mountImage(t *testing.T, image string) (dir string, err error) {
	dir, ctx := t.TempDir(), context.WithoutCancel(t.Context())
	if err := exec.CommandContext(ctx, "mount", "-o", "loop,noatime,noauto_da_alloc,commit=3600", image, dir).Run(); err != nil {
		return "", err
	}
	t.Cleanup(func() { require.NoError(t, exec.CommandContext(ctx, "umount", "--lazy", dir).Run()) })
	return dir, nil
}

// filesBelow returns the contents of all files, by path.
func filesBelow(t *testing.T, dir string) map[string]string {
	root, files := os.DirFS(dir), map[string]string{}
	require.NoError(t, fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(root, path)
		files[path] = string(text)
		return err
	}))
	return files
}
