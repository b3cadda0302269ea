package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestBackupCommandsUnderFaults ends the command or a member during a backup and a restore, and then breaks the target. The tests of
// cmd/internal/backup interrupt every call, but against a model.
func TestBackupCommandsUnderFaults(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const keys = 2000
	o, dir := startOperated(t, 3, 8), ""
	o.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	o.fill(t, keys)
	want := o.digest(t, "users/")
	for _, c := range []struct {
		victim string
		at     stage
	}{{"interrupt", nth(api.BackupPagePath, 4)}, {"g1", atMoment}, {"c1", atLastNote}, {"n1", nth(api.BackupPagePath, 1)}} {
		dir = t.TempDir()
		o.survive(t, c.victim, c.at, "backup", dir)
		o.survive(t, c.victim, nth(api.RestoreKeysPath, 1), "restore", dir, "--prefix", "users/", "--to-prefix", c.victim+"/", "--merge")
		require.Equal(t, want, o.digest(t, c.victim+"/"))
	}
	t.Run("raised versions lose no write", func(t *testing.T) {
		into := startOperated(t, 3, 4)
		into.limit(t, func(l *api.Limits) { l.Guard.Off = true })
		writers := startChains(t, into.rest[0], 100*time.Millisecond)
		into.fails(t, "--versions raise", "restore", dir, "--merge")
		into.ok(t, "restore", dir, "--merge", "--versions", "raise")
		writers.stop()
		into.audit(t, 4*keys+2*int(into.requireChains(t, "", writers.lengths())))
	})
	t.Run("full target", o.fillTarget)
	t.Run("damaged target", func(t *testing.T) {
		files, err := filepath.Glob(filepath.Join(dir, "data-*.zst"))
		require.NoError(t, err)
		for _, file := range files {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			data[len(data)/2] ^= 1
			require.NoError(t, os.WriteFile(file, data, 0o600))
		}
		o.fails(t, "has damaged backups", "backup", "verify", dir)
		o.fails(t, "has written no keys", "restore", dir, "--to-prefix", "old/")
		require.Empty(t, o.ok(t, "ls", "old/"))
	})
}

// fillTarget backs up about 750 KiB into a file system with 256 KiB of free space.
func (o *operated) fillTarget(t *testing.T) {
	const size = 16 << 20
	dir, unmount, err := breakage.MountSmallDisk(size)
	if err != nil {
		t.Skipf("no small file system: %v", err)
	}
	defer func() { require.NoError(t, unmount()) }()
	filler := filepath.Join(dir, "filler")
	require.NoError(t, os.WriteFile(filler, make([]byte, size-256<<10), 0o600))
	o.fails(t, "the target is full", "backup", dir)
	o.fails(t, "no complete backup", "restore", dir)
	require.NoError(t, os.Remove(filler))
	o.ok(t, "backup", dir)
	o.ok(t, "backup", "verify", dir)
}

// survive runs a command with a fault. A member stays down until the command has ended. If that fails, a rerun must
// complete it.
func (o *operated) survive(t *testing.T, victim string, at stage, args ...string) {
	t.Helper()
	_, err := o.disturb(t, o.bases[0], at, func(cmd *exec.Cmd) {
		if victim == "interrupt" {
			require.NoError(t, cmd.Process.Signal(os.Interrupt))
		} else {
			require.NoError(t, o.Kill(victim))
		}
	}, append(args, "--timeout", "5s", "--addr")...)
	if victim != "interrupt" {
		require.NoError(t, o.Start(victim))
		o.waitHealthy(t)
	}
	t.Logf("%s, %s: error %v", args[0], victim, err)
	if err != nil {
		require.Regexp(t, "Run the same command again|has written no keys", err.Error())
		o.ok(t, args...)
	}
}
