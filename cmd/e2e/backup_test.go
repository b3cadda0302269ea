package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

func decoded[T any](t *testing.T, text string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return v
}

// TestBackupAndRestore kills a node right after the moment of a backup, and then the restore into another cluster.
func TestBackupAndRestore(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	from, dir := startOperated(t, 3, 16), t.TempDir()
	from.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	from.fill(t, 10_000)
	from.ok(t, "put", "users/\xff", "\xfe", "--ttl", "24h", "--content-type", "a/b")
	writers := startChains(t, from.rest[0], 0)
	before := writers.lengths()
	_, err := from.disturb(t, from.bases[0], following(atMoment), func(*exec.Cmd) { require.NoError(t, from.Kill("n2")) }, "backup", dir, "--addr")
	require.NoError(t, err)
	writers.stop()
	m, _ := from.Topology().Member("c1")
	stamp, err := metric(t.Context(), m.Endpoint(), "kring_coordinator_backup_timestamp_seconds")
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), time.Unix(int64(stamp), 0), time.Hour)

	into := startOperated(t, 2, 5)
	into.fails(t, "its own target", "backup", dir)
	_, err = into.disturb(t, into.bases[0], nth(api.RestoreKeysPath, 2), func(cmd *exec.Cmd) {
		require.NoError(t, cmd.Process.Kill())
	}, "restore", dir, "--parallel", "1", "--addr")
	require.Error(t, err)
	require.Contains(t, into.ok(t, "status"), "not finished")
	into.ok(t, "restore", dir)
	require.NotContains(t, into.ok(t, "status"), "not finished")
	require.Equal(t, from.digest(t, "users/"), into.digest(t, "users/"))
	into.audit(t, 10_001+2*int(into.requireChains(t, "", before)))

	const key = "users/00000001"
	old := decoded[api.Key](t, from.ok(t, "export", key)).Version
	require.Greater(t, decoded[api.Key](t, into.ok(t, "export", key)).Version, old+ring.OverrideGap)
	into.fails(t, "412", "put", key, "x", "--if-version", fmt.Sprint(old))

	t.Run("Rehearsal", func(t *testing.T) { rehearse(t, from, dir) })
	t.Run("WrongDelete", func(t *testing.T) { undoDelete(t, from, dir) })
}

// rehearse runs the example of the documentation. Its diff fails if the keys differ.
func rehearse(t *testing.T, o *operated, dir string) {
	kring, err := binary()
	require.NoError(t, err)
	o.ok(t, "del", "users/\xff")
	o.ok(t, "backup", dir)
	code := blocks(t, "docs/backup.md", "bash")[0]
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", strings.ReplaceAll(code, "s3://backups/kring", dir))
	cmd.Env = append(o.env, "PATH="+filepath.Dir(kring)+":/usr/bin:/bin")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%.2000s", out)
	require.Contains(t, string(out), "keys written: 10000")
	require.Empty(t, o.ok(t, "ls", "old/"))

	o.ok(t, "put", "users/0", "added")
	changed := exec.CommandContext(t.Context(), "bash", "-c", cmd.Args[2])
	changed.Env = cmd.Env
	out, err = changed.CombinedOutput()
	require.NoError(t, err, "%.2000s", out)
	require.Equal(t, 1, strings.Count(string(out), `{"key":`), "only the new key differs: %.2000s", out)
	o.ok(t, "del", "users/0")

	// In a terminal, the lines after a refused restore run too.
	o.ok(t, "put", "old/users/own", "1")
	pasted := exec.CommandContext(t.Context(), "bash", "-c", cmd.Args[2]+"\ntrue")
	pasted.Env = cmd.Env
	require.NoError(t, pasted.Run())
	require.Equal(t, "1", o.ok(t, "get", "old/users/own"))
}

func undoDelete(t *testing.T, o *operated, dir string) {
	const ten = "users/0000001"
	good, taken := o.digest(t, ten), decoded[backup.TakeResult](t, o.ok(t, "backup", dir, "-o", "json"))
	o.ok(t, "del", ten+"1")
	o.ok(t, "put", ten+"2", "newer")
	require.Contains(t, o.ok(t, "backup", dir, "--keep", "2"), "old backups deleted: 2")
	restore := func(flags ...string) [3]int64 {
		r := decoded[readback.RestoreResult](t, o.ok(t, append([]string{"restore", dir, "--prefix", ten, "-o", "json"}, flags...)...))
		return [3]int64{r.Written, r.Kept, r.Replaced}
	}
	o.fails(t, "--merge adds the missing ones", "restore", dir, "--prefix", ten)
	at := "--at=" + archive.FormatMoment(taken.Moment)
	require.Equal(t, [3]int64{0, 9, 0}, restore("--merge"), "the newest backup has the delete")
	require.Equal(t, [3]int64{10, 0, 9}, restore(at, "--overwrite", "--dry-run"))
	require.Equal(t, [3]int64{1, 9, 0}, restore(at, "--merge"))
	require.Equal(t, "newer", o.ok(t, "get", ten+"2"))
	require.Equal(t, [3]int64{10, 0, 0}, restore(at, "--overwrite"))
	require.Equal(t, good, o.digest(t, ten))
}

// testBackupRights backs up and restores with the least rights. The cluster has the key shop/1.
func testBackupRights(t *testing.T, root, shop *devRun) {
	dir := t.TempDir()
	reader := &operated{env: root.with(strings.TrimSpace(root.ok(t, "token", "create", "backup", "--read-all"))).env}
	writer := &operated{env: shop.env}
	writer.fails(t, "--read-all", "backup", dir)
	reader.ok(t, "backup", dir)
	reader.fails(t, "--write", "restore", dir, "--merge")
	writer.ok(t, "restore", dir, "--prefix", "shop/", "--to-prefix", "shop/old/")
	require.Equal(t, writer.ok(t, "get", "shop/1"), writer.ok(t, "get", "shop/old/1"))
}
