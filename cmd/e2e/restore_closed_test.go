package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestRestoreClosesItsRange kills two restores, and checks what clients and probes see until they end.
func TestRestoreClosesItsRange(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const closed = "closed until their restore is complete"
	spec := local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true}
	o, dir, ctx := operate(t, startProcesses(t, spec)), t.TempDir(), t.Context()
	redis := redisOf(t, o.fixture)
	o.fill(t, 100)
	o.ok(t, "put", "users/counter", "1000")
	const fillTree = `for i = 1, 1000 do redis.call('hset', KEYS[1], i, string.rep('v', 80)) end return 1`
	require.NoError(t, redis.Eval(ctx, fillTree, []string{"users/tree"}).Err())
	o.ok(t, "backup", dir)
	o.ok(t, "del", "--prefix", "users/")
	require.NoError(t, os.Rename(dir, dir+"-unmounted"))
	o.env = append(o.env, "HOME="+t.TempDir()) // only the coordinators remember the target
	o.fails(t, "have disappeared", "backup", dir)
	require.NoError(t, os.Rename(dir+"-unmounted", dir))

	killRestore := func(flags ...string) {
		kill := func(cmd *exec.Cmd) { require.NoError(t, cmd.Process.Kill()) }
		args := append(append([]string{"restore", dir, "--parallel", "1"}, flags...), "--addr")
		_, err := o.disturb(t, o.bases[0], nth(api.RestoreKeysPath, 2), kill, args...)
		require.Error(t, err)
	}
	probe := func(path string) int {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, o.bases[0]+path, nil)
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}

	killRestore()
	for _, act := range []func(string) error{o.Kill, o.Start} {
		require.NoError(t, act("c1"))
		require.NoError(t, act("n1"))
	}
	await.Until(t, "the node is back", func() bool {
		_, err := o.rest[0].BackupClient(callWithin, 1).HasKeys(ctx, nil)
		return err == nil
	})
	for _, err := range []error{
		redis.Incr(ctx, "users/counter").Err(), redis.Get(ctx, "other").Err(), redis.Scan(ctx, 0, "", 10).Err(),
	} {
		require.ErrorContains(t, err, closed)
	}
	require.NoError(t, redis.Publish(ctx, "channel", "text").Err(), "the gateways' own keys stay open")
	for path, status := range map[string]int{"/readyz": 503, "/writablez": 503, "/readyz?exclude=restore": 200} {
		require.Equal(t, status, probe(path), path)
	}
	o.fails(t, "keys are missing", "backup", dir)
	o.ok(t, "restore", dir)
	require.EqualValues(t, 1001, redis.Incr(ctx, "users/counter").Val())
	require.EqualValues(t, 1000, redis.HLen(ctx, "users/tree").Val())
	require.Equal(t, http.StatusOK, probe("/writablez"))

	killRestore("--prefix", "users/", "--to-prefix", "old/")
	require.ErrorContains(t, redis.Set(ctx, "old/counter", 1, 0).Err(), closed)
	require.ErrorContains(t, redis.BLPop(ctx, 0, "old/queue").Err(), closed)
	for _, path := range []string{"/v1/kv/old/absent?wait=30s", "/v1/watch?prefix=old/"} {
		require.Equal(t, http.StatusServiceUnavailable, probe(path), path)
	}
	for _, command := range []string{"du", "export"} {
		o.fails(t, closed, command, "old/")
		o.ok(t, command, "users/")
	}
	cut, err := o.rest[0].ExportClient(callWithin, []byte("users/")).Positions(ctx, true)
	require.NoError(t, err)
	own := &kringv1.BackupPositions{ClusterId: cut.ClusterId, UnixMillis: cut.UnixMillis, Partitions: cut.Partitions}
	require.True(t, proto.Equal(own, cut), "an export sees nothing of other ranges: %v", cut)
	o.fails(t, "is not finished", "restore", dir, "--prefix", "user/", "--to-prefix", "old/")
	require.NoError(t, redis.Incr(ctx, "users/counter").Err())
	o.ok(t, "ls", "users/")
	require.Equal(t, http.StatusOK, probe("/readyz"))
	require.Contains(t, o.ok(t, "status"), "--abandon")
	require.Contains(t, o.ok(t, "backup", dir), "except for the range of an unfinished restore")
	calls := o.rest[0].BackupClient(callWithin, 1)
	notes, err := calls.UpdateNotes(ctx, new(kringv1.NoteBackupRequest))
	require.NoError(t, err)
	o.ok(t, "restore", "--abandon")
	require.NoError(t, redis.Set(ctx, "old/counter", 1, 0).Err())
	_, err = calls.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{
		ClusterId: notes.ClusterId, Fence: notes.Restores[0].Fence,
		Records: []*kringv1.BackupRecord{{Key: []byte("old/late")}},
	})
	require.ErrorContains(t, err, "the right of this process to write has ended")
}
