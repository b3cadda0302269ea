package e2e

import (
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// figureBackupFaults ends the command, a node, the coordinator and the gateway at every stage of a backup and a restore.
func figureBackupFaults(t *testing.T) {
	from := startOperated(t, 3, 32)
	from.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	from.fill(t, 30_000)
	want := from.digest(t, "users/")
	t.Run("RaiseWithKeys", func(t *testing.T) { raiseWithKeys(t, from) })
	t.Run("TrimmedLog", trimmedLog)
	writers := startChains(t, from.rest[0], time.Second)
	for _, victim := range []string{"kill", "interrupt", "n1", "c1", "g1"} {
		for _, c := range []struct {
			name            string
			backup, restore stage
		}{
			{"begin", nth(api.BackupPagePath, 1), nth(api.RestoreVersionsPath, 1)},
			{"copying,raising", nth(api.BackupPagePath, 20), following(nth(api.RestoreVersionsPath, 1))},
			{"moment,first keys", atMoment, nth(api.RestoreKeysPath, 1)},
			{"last log,last keys", following(atMoment), nth(api.RestoreKeysPath, 4)},
			{"end", atLastNote, atLastNote},
		} {
			t.Run(victim+"/"+c.name, func(t *testing.T) {
				dir, before := t.TempDir(), writers.lengths()
				from.survive(t, victim, c.backup, "backup", dir)
				from.ok(t, "backup", "verify", dir)
				into := startOperated(t, 3, 48)
				into.survive(t, victim, c.restore, "restore", dir, "--parallel", "1")
				require.NotContains(t, into.ok(t, "status"), "not finished")
				require.Equal(t, want, into.digest(t, "users/"))
				into.audit(t, 30_000+2*int(into.requireChains(t, "", before)))
			})
		}
	}
}

// survive runs a command with a fault. A member stays down until the command has ended. If that fails, a rerun must
// complete it.
func (o *operated) survive(t *testing.T, victim string, at stage, args ...string) {
	t.Helper()
	signal := map[string]os.Signal{"kill": os.Kill, "interrupt": os.Interrupt}[victim]
	_, err := o.disturb(t, o.bases[0], at, func(cmd *exec.Cmd) {
		if signal != nil {
			require.NoError(t, cmd.Process.Signal(signal))
		} else {
			require.NoError(t, o.Kill(victim))
		}
	}, append(args, "--timeout", "5s", "--addr")...)
	if signal == nil {
		require.NoError(t, o.Start(victim))
		o.waitHealthy(t)
	}
	t.Logf("%s: error %v", args[0], err)
	if err == nil {
		return
	}
	if signal != os.Kill {
		require.Regexp(t, "Run the same command again|has written no keys", err.Error())
	}
	// A restore that has written keys is either complete, which the caller checks, or shown as not finished.
	if args[0] == "backup" || o.ok(t, "ls", "--limit", "1") == "" || strings.Contains(o.ok(t, "status"), "not finished") {
		o.ok(t, args...)
	}
}

// raiseWithKeys raises the versions of a cluster while clients write to it. No acknowledged write may be lost.
func raiseWithKeys(t *testing.T, from *operated) {
	into, dir := startOperated(t, 3, 8), t.TempDir()
	from.ok(t, "backup", dir)
	writers := startChains(t, into.rest[0], 20*time.Millisecond)
	into.fails(t, "--versions raise", "restore", dir, "--merge")
	into.ok(t, "restore", dir, "--merge", "--versions", "raise")
	writers.stop()
	into.audit(t, 30_000+2*int(into.requireChains(t, "", writers.lengths())))
}

// trimmedLog changes keys just before the moment of a backup, and then writes more than the node keeps of its log.
func trimmedLog(t *testing.T) {
	o, dir := startOperated(t, 1, 4), t.TempDir()
	o.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	o.fill(t, 30_000)
	var moments atomic.Int64
	counted := func(path string, body []byte) bool { return atMoment(path, body) && moments.Add(1) == 1 }
	_, err := o.disturb(t, o.bases[0], counted, func(*exec.Cmd) {
		o.ok(t, "del", "--prefix", "users/000001")
		o.ok(t, "put", "users/00020000", "changed")
		for range 1300 { // the history has at most 1 GiB
			_, err := o.rest[0].Put(t.Context(), []byte("large"), make([]byte, 1<<20), rest.PutOptions{})
			require.NoError(t, err)
		}
	}, "backup", dir, "--timeout", "10m", "--addr")
	require.NoError(t, err)
	require.EqualValues(t, 2, moments.Load(), "the backup scans again, and chooses a later moment")
	o.ok(t, "restore", dir, "--to-prefix", "old/")
	require.Equal(t, o.digest(t, "users/"), o.digest(t, "old/users/"))
}
