package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// forgetful is a store whose log may begin at its last entry, as after a snapshot.
type forgetful struct {
	store.Store
	trimmed func() bool
}

func (f forgetful) History(id ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error) {
	if f.trimmed() {
		return nil, store.ErrTrimmed
	}
	return f.Store.History(id, after, limit, maxBytes)
}

func TestReadLogs(t *testing.T) {
	var trimmed sync.Map // a set of ring.NodeID
	c := &cluster{t: t, via: loopback{}, configure: func(cfg *Config) {
		cfg.Store = forgetful{cfg.Store, func() bool { _, is := trimmed.Load(cfg.ID); return is }}
	}}
	c.startAll(2, ring.Settings{Partitions: 1, Replicas: 2, MinInSync: 2})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.client()
	b, err := cl.Backups()
	require.NoError(t, err)
	var versions []uint64
	for _, key := range []string{"before", "a", "b", "a", "after"} {
		put, err := cl.Put(ctx, []byte(key), fmt.Append(nil, len(versions)))
		require.NoError(t, err)
		versions = append(versions, put.Version)
	}
	read := func(since, until uint64) (*kringv1.LogPage, string) {
		resp, err := b.ReadLogs(ctx, &kringv1.ReadLogsRequest{
			ClusterId: cl.Table().Settings.ClusterID, Ranges: []*kringv1.LogRange{{Since: since, Until: until, MarkSeq: since}},
		})
		require.NoError(t, err)
		require.Len(t, resp.Pages, 1)
		var page kringv1.BackupRecords
		require.NoError(t, page.UnmarshalVTUnsafe(resp.Pages[0].Records))
		var text string
		for _, r := range page.Records {
			text += fmt.Sprintf("%s=%s ", r.Key, r.Value)
		}
		return resp.Pages[0], text
	}
	first, text := read(versions[0], versions[3])
	require.Equal(t, "a=3 b=2 ", text, "the last change of each key, and none beyond the cut")
	next, _ := read(versions[3], versions[4])
	require.Equal(t, first.Fingerprint, next.MarkFingerprint)
	require.NotEqual(t, first.Fingerprint, next.Fingerprint)

	trimmed.Store(cl.Table().Partitions[0].Primary.Node, true)
	for _, m := range c.members {
		history := m.store
		await.Until(t, "the follower has applied the range", func() bool { return history.LastApplied(0) >= versions[3] })
	}
	follower, text := read(versions[0], versions[3])
	require.Equal(t, "a=3 b=2 ", text)
	require.Equal(t, first.Fingerprint, follower.Fingerprint)
	require.NotEqual(t, first.Run, follower.Run)

	for _, m := range c.members {
		trimmed.Store(m.id, true)
	}
	none, _ := read(versions[0], versions[3])
	require.True(t, none.Trimmed)
}

func TestContinuousBackupKeepsNoAdditionalLog(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
	n := c.members[0].node
	for _, continuous := range []bool{true, false} {
		_, err := n.backups.GetPositions(t.Context(), &kringv1.GetPositionsRequest{Stream: continuous})
		require.NoError(t, err)
		var retains bool
		n.engine.withCore(func(now replica.Time, _ *replica.Core) { retains = n.engine.backup.retainLogUntil > now })
		require.Equal(t, !continuous, retains)
	}
}
