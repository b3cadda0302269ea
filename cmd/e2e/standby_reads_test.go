package e2e

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// TestStandbyReadsAndGaps checks what clients see at a standby, also while a collection is half applied, and after a gap.
func TestStandbyReadsAndGaps(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	request := local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true}
	source := startInProcess(t, request)
	request.Partitions = 9
	p := startStandbyPair(t, source, startInProcess(t, request))
	from, at, ctx := redisOf(t, source), redisOf(t, p.standby.fixture), t.Context()
	p.source.fill(t, 2000)
	require.NoError(t, from.Eval(ctx, `for i = 1, 1000 do redis.call('hset', KEYS[1], i, string.rep('v', 80)) end return 1`, []string{"tree"}).Err())
	p.source.ok(t, "put", "binary/\xff", "\xfe", "--ttl", "24h", "--content-type", "a/b")
	p.sync(t)
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(p.standby.bases...), Timeout: callWithin})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()

	_, err = c.Put(ctx, []byte("k"), nil)
	require.ErrorIs(t, err, client.ErrReadOnly)
	require.ErrorContains(t, at.Set(ctx, "k", "v", 0).Err(), "READONLY this cluster is a standby")
	require.ErrorContains(t, at.BLPop(ctx, 0, "empty").Err(), "READONLY")
	require.ErrorContains(t, at.LPop(ctx, "empty").Err(), "READONLY", "although it would change nothing")
	pipeline := at.Pipeline()
	write, read := pipeline.Incr(ctx, "k"), pipeline.Eval(ctx, "return redis.call('exists', KEYS[1])", []string{"tree"})
	_, err = pipeline.Exec(ctx)
	require.ErrorIs(t, err, write.Err())
	require.ErrorContains(t, err, "READONLY")
	require.EqualValues(t, 1, read.Val(), "a script that only reads")
	p.standby.fails(t, "--promote' (409 read_only)", "put", "k", "v")
	p.standby.fails(t, "is a standby", "readonly", "off")
	scanned := 0
	for range at.Scan(ctx, 0, "users/*", 100).Iterator().Vals(ctx) {
		scanned++
	}
	require.Equal(t, 2000, scanned, "the cursors pass the fence")
	lag, err := metric(ctx, p.standby.Topology().MembersWithRole(local.Coordinator)[0].Endpoint(), "kring_coordinator_standby_lag_seconds")
	require.NoError(t, err)
	require.Positive(t, lag)

	p.follower.stop(t)
	p.backup.stop(t)
	requireHalfAppliedTreeIsRetried(t, p, c)

	key := filepath.Join(t.TempDir(), "backup.key")
	p.source.ok(t, "del", "--prefix", "users/00001")
	require.NoError(t, from.Rename(ctx, "tree", "renamed").Err())
	p.startBackup(t, "--encrypt-to", strings.TrimSpace(p.source.ok(t, "backup", "keygen", key))) // a new key begins a new period
	p.backup.awaitSaying(t, "a period begins")
	p.standby.fails(t, "give --decrypt-with", "restore", p.target, "--promote")
	p.startFollower(t, "--decrypt-with", key)
	p.sync(t)
	require.Contains(t, p.follower.said(t), "has a gap")
	require.Equal(t, storedKeys(t, source, false), storedKeys(t, p.standby.fixture, false))
}

// requireHalfAppliedTreeIsRetried takes the place of the follower, and withholds a page of the tree.
func requireHalfAppliedTreeIsRetried(t *testing.T, p *standbyPair, c *client.Client) {
	ctx, at, calls := t.Context(), redisOf(t, p.standby.fixture), p.standby.rest[0].BackupClient(time.Minute, 1)
	state, err := calls.ReportStandby(ctx, new(kringv1.NoteStandbyRequest))
	require.NoError(t, err)
	apply := func(fence uint64, r *kringv1.BackupRecord) error {
		return calls.ApplyChanges(ctx, &kringv1.ApplyChangesRequest{ClusterId: state.GetClusterId(), Fence: fence, Records: []*kringv1.BackupRecord{r}})
	}
	var page client.Item
	for page, err = range c.Scan(ctx, client.Range{Prefix: []byte(ownkeys.PagesPrefix), Start: []byte(ownkeys.PagesPrefix + "{"), Values: true}) {
		require.NoError(t, err)
	}
	fence, gone := state.GetFence().GetNumber(), &kringv1.BackupRecord{Key: page.Key, Kind: kringv1.BackupRecord_KIND_DELETED}
	require.ErrorContains(t, apply(fence-1, gone), "read_only", "an earlier follower")
	require.NoError(t, apply(fence, gone))
	overREST := make(chan error, 1)
	go func() {
		_, err := p.standby.get(ctx, 0, []byte("tree"))
		overREST <- err
	}()
	require.ErrorContains(t, at.HGetAll(ctx, "tree").Err(), "UNAVAILABLE")
	require.ErrorContains(t, <-overREST, "(503 ")
	require.NoError(t, apply(fence, &kringv1.BackupRecord{Key: page.Key, Value: page.Value}))
	require.Len(t, at.HGetAll(ctx, "tree").Val(), 1000)
}

// storedKeys describes each stored key that outlasts the test, also those of collections.
func storedKeys(t *testing.T, f *fixture, withVersions bool) map[string]string {
	ctx, cancel := context.WithTimeout(t.Context(), auditWithin)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(f.bases...)})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	keys := map[string]string{}
	for item, err := range c.Scan(ctx, client.Range{Values: true}) {
		require.NoError(t, err)
		if !withVersions {
			item.Version = 0
		}
		if strings.HasPrefix(string(item.Key), ownkeys.StandbyPrefix) {
			continue
		}
		if a := item.Attributes; a.Expires.IsZero() || time.Until(a.Expires) > 2*time.Hour {
			keys[string(item.Key)] = fmt.Sprintf("%d %v %x", item.Version, a, sha256.Sum256(item.Value))
		}
	}
	return keys
}
