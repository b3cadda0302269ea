package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
)

func backupKeys(t *testing.T) int { return setting(t, "KRING_FIGURES_KEYS", 1_000_000, strconv.Atoi) }

// figureBackupLive measures the client latency during backups and a restore, in turns with calm periods. Then it kills a
// node during a backup, and another during its restore into a cluster of another shape.
func figureBackupLive(t *testing.T) {
	keys, rate := backupKeys(t), setting(t, "KRING_FIGURES_RATE", 1000, strconv.Atoi)
	out := newFigures("backup-live", fmt.Sprintf("Backups of %d keys on 4 nodes, beside %d requests a second", keys, rate))
	defer out.show(t)
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 4, Gateways: 1, OutAfter: time.Hour}, isolation{})
	from, dir := operate(t, b.fixture), t.TempDir()
	from.fill(t, keys)
	tr := newTraffic(t, b, 5000)
	stop, writers := tr.start(t, float64(rate)), startChains(t, from.rest[0], 300*time.Millisecond)
	p99s := map[string][]float64{}
	during := func(name string, do func()) time.Duration {
		tr.next()
		do()
		p := tr.next()
		failed, _ := tr.failures(p, tr.load.Counts())
		out.column(name, measured("time", "%v", rounded(p.ended.Sub(p.began))), measured("p50", "%v", rounded10(p.quantile(50))),
			measured("p99", "%v", rounded10(p.quantile(99))), measured("failed", "%d", failed))
		p99s[name] = append(p99s[name], p.quantile(99).Seconds())
		return p.ended.Sub(p.began)
	}
	calm := func() { letPass(t, setting(t, "KRING_FIGURES_CALM", 20*time.Second, time.ParseDuration)) }
	calm() // the guard learns the usual latency
	for range setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi) {
		during("calm", calm)
		during("backup", func() {
			taken := decoded[backup.TakeResult](t, from.ok(t, "backup", dir, "--full", "--keep", "1", "-o", "json"))
			t.Logf("%d bytes; writes were held for %d µs", taken.Bytes, taken.HeldMicros)
		})
	}
	during("calm", calm)
	atMost(t, out.name, "p99 during a backup, relative to a calm period",
		sheet.Median(t, p99s["backup"])/sheet.Median(t, p99s["calm"]), 2)
	during("restore of 100,000 keys", func() { from.ok(t, "restore", dir, "--prefix", "users/000", "--to-prefix", "old/") })
	before := writers.lengths()
	took := during("backup and kill", func() {
		_, err := from.disturb(t, from.bases[0], nth(api.BackupPagePath, 500), func(*exec.Cmd) { require.NoError(t, from.Kill("n2")) },
			"backup", dir, "--full", "--addr")
		require.NoError(t, err)
	})
	require.NoError(t, from.Start("n2"))
	from.waitHealthy(t)
	during("kill alone", func() { require.NoError(t, from.Kill("n3")); letPass(t, took) })
	stop()
	writers.stop()

	into := startOperated(t, 5, 300)
	_, err := into.disturb(t, into.bases[0], nth(api.RestoreKeysPath, 5), func(*exec.Cmd) { require.NoError(t, into.Kill("n1")) }, "restore", dir, "--addr")
	require.NoError(t, err)
	require.Equal(t, from.digest(t, "users/"), into.digest(t, "users/"))
	t.Logf("restored into 5 nodes with 300 partitions: %d dependent writes without a gap", into.requireChains(t, "", before))
	// Without load, the keys of the clients can be compared too.
	t.Log(from.ok(t, "backup", dir))
	into.ok(t, "del", "--prefix", "{checked/") // clients have deleted some since, and a restore deletes nothing
	into.ok(t, "restore", dir, "--overwrite")
	all := from.digest(t, "")
	require.Equal(t, all, into.digest(t, ""))
	t.Logf("equal exports: %s", all)
	t.Run("TrimmedLog", trimmedLog)
}

// trimmedLog changes keys just before the moment of a backup, and then writes more than the node keeps of its log.
// That is too much data for make test-all.
func trimmedLog(t *testing.T) {
	o, dir := startOperated(t, 1, 4), t.TempDir()
	o.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	o.fill(t, 30_000)
	// The command repeats the request that the proxy holds, so only a moment after a further page is a later one.
	var trimmed, scanned, laterMoment atomic.Bool
	watched := func(path string, body []byte) bool {
		if path == api.BackupPagePath && trimmed.Load() {
			scanned.Store(true)
		}
		if atMoment(path, body) && scanned.Load() {
			laterMoment.Store(true)
		}
		return atMoment(path, body)
	}
	_, err := o.disturb(t, o.bases[0], watched, func(*exec.Cmd) {
		o.ok(t, "del", "--prefix", "users/000001")
		o.ok(t, "put", "users/00020000", "changed")
		for range 1300 { // the history has at most 1 GiB
			_, err := o.rest[0].Put(t.Context(), []byte("large"), make([]byte, 1<<20), rest.PutOptions{})
			require.NoError(t, err)
		}
		trimmed.Store(true)
	}, "backup", dir, "--timeout", "10m", "--addr")
	require.NoError(t, err)
	require.True(t, laterMoment.Load(), "the backup scans again, and chooses a later moment")
	o.ok(t, "restore", dir, "--to-prefix", "old/")
	require.Equal(t, o.digest(t, "users/"), o.digest(t, "old/users/"))
}
