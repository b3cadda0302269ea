package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

// figureBackupFaults ends the command, a node, the coordinator and the gateway at every stage of a backup and a restore.
func figureBackupFaults(t *testing.T) {
	from := startOperated(t, 3, 32)
	from.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	from.fill(t, 30_000)
	want := from.digest(t, "users/")
	writers := startChains(t, from.rest[0], 200*time.Millisecond)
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
	if t.Logf("%s: error %v", args[0], err); err == nil {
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
