package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// delayPositions makes n2 read its positions later than the others. Without a hold, they would be of different moments.
func delayPositions(cfg *Config) {
	late := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if r, _ := req.(*kringv1.GetPositionsRequest); r.GetHold() != 0 && cfg.ID == "n2" {
			backoff.Sleep(ctx, 25*time.Millisecond)
		}
		return handle(ctx, req)
	}
	cfg.ServerOptions = append(cfg.ServerOptions, grpc.ChainUnaryInterceptor(late))
}

func backupCluster(t *testing.T, nodes, partitions uint32) (context.Context, *cluster, *client.Client, client.Backups) {
	c := &cluster{t: t, via: loopback{}, configure: delayPositions}
	c.startAll(int(nodes), ring.Settings{Partitions: partitions, Replicas: 1, MinInSync: 1})
	cl := c.client()
	b, err := cl.Backups()
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	_, err = b.Positions(ctx, nil)
	require.NoError(t, err)
	return ctx, c, cl, b
}

// TestHoldEndsByItself: a write waits for a hold that no gateway ends, and the hold is then of no use.
func TestHoldEndsByItself(t *testing.T) {
	ctx, c, cl, _ := backupCluster(t, 1, 1)
	s := c.members[0].node.backups
	_, err := s.HoldWrites(ctx, &kringv1.HoldWritesRequest{Hold: 7, Millis: 1001})
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(kverr.FromGRPC(err)))
	_, err = s.HoldWrites(ctx, &kringv1.HoldWritesRequest{Hold: 7, Millis: 200})
	require.NoError(t, err)
	_, err = cl.Put(ctx, []byte("k"), nil)
	require.NoError(t, err)
	_, err = s.GetPositions(ctx, &kringv1.GetPositionsRequest{Hold: 7})
	require.ErrorContains(t, err, "ended before")
}

// TestExactPositions: of writes that follow each other, positions cover the first ones and none after a gap.
func TestExactPositions(t *testing.T) {
	ctx, _, cl, b := backupCluster(t, 3, 16)
	writing, stop := context.WithCancel(ctx)
	chains := make([][]*kringv1.BackupPosition, 8)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for c := range chains {
		writers.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				key := fmt.Appendf(nil, "%d/%d", c, i)
				r, err := cl.Put(ctx, key, nil)
				if err != nil {
					t.Error(err)
					return
				}
				chains[c] = append(chains[c], &kringv1.BackupPosition{Partition: uint32(ring.PartitionOf(key, 16)), Seq: r.Version})
			}
		})
	}
	await.Until(t, "writes", func() bool { return cl.Stats().Requests > 16 })
	var moments []*kringv1.BackupPositions
	for range 5 {
		at, err := b.Positions(ctx, &kringv1.BackupPositionsRequest{Exact: true})
		require.NoError(t, err)
		moments = append(moments, at)
	}
	stop()
	writers.Wait()
	for _, at := range moments {
		for _, chain := range chains {
			covers := func(i int) bool { return chain[i].Seq <= at.Partitions[chain[i].Partition].Seq }
			for i := 1; i < len(chain); i++ {
				require.True(t, covers(i-1) || !covers(i), "write %d without the one before", i)
			}
		}
	}
}

func TestPages(t *testing.T) {
	slowtest.Mark(t)
	ctx, c, cl, b := backupCluster(t, 1, 1)
	id := cl.Table().Settings.ClusterID
	read := func(req *kringv1.ReadPageRequest) (text string) {
		req.ClusterId = id
		resp, err := b.ReadPage(ctx, req)
		require.NoError(t, err)
		var page kringv1.BackupRecords
		require.NoError(t, page.UnmarshalVTUnsafe(resp.Records))
		for _, r := range page.Records {
			text += fmt.Sprintf("%s%s%d ", r.Key, []string{"=", " deleted ", " unchanged "}[r.Kind], len(r.Value))
		}
		return text + fmt.Sprint(resp.More)
	}
	records := []*kringv1.BackupRecord{{Key: []byte("a")}, {Key: []byte("c")}, {Key: []byte("b"), Value: make([]byte, MaxValueBytes)}}
	for _, some := range [][]*kringv1.BackupRecord{records[:2], records[2:]} {
		_, err := b.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{ClusterId: id, Records: some})
		require.NoError(t, err)
	}
	require.Equal(t, "a=0 b=16777216 true", read(&kringv1.ReadPageRequest{}))
	require.Equal(t, "c=0 false", read(&kringv1.ReadPageRequest{From: []byte("b\x00")}))

	first, err := cl.Delete(ctx, []byte("b"))
	require.NoError(t, err)
	last, err := cl.Put(ctx, []byte("a"), []byte("1"))
	require.NoError(t, err)
	require.Equal(t, "a=1 c unchanged 0 false", read(&kringv1.ReadPageRequest{Since: last.Version - 1}))
	require.Equal(t, "a unchanged 0 c unchanged 0 false", read(&kringv1.ReadPageRequest{Since: last.Version}))
	log := &kringv1.ReadPageRequest{Log: true, Urgent: true, Since: first.Version - 1, Until: last.Version}
	require.Equal(t, "a=1 b deleted 0 false", read(log))

	s := c.members[0].node.backups
	_, err = s.ReadPage(ctx, &kringv1.ReadPageRequest{Until: last.Version + 1})
	require.Equal(t, kverr.Unavailable, kverr.CodeOf(kverr.FromGRPC(err)), "a primary that is behind serves no page")
	c.members[0].node.moveBudget.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 1})
	s.ChargeBudget(1 << 30)
	require.Equal(t, "a=1 b deleted 0 false", read(log), "the log must not wait for the limit")
	resp, err := b.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{ClusterId: id, Records: records[:2]})
	require.NoError(t, err)
	require.Equal(t, []uint32{0, 1}, resp.Postponed)
}

func TestARestoreIsNoLoadOfClients(t *testing.T) {
	ctx, c, cl, b := backupCluster(t, 1, 1)
	load := c.members[0].node.partitionLoad.Load
	req := &kringv1.RestoreKeysRequest{ClusterId: cl.Table().Settings.ClusterID, Overwrite: true}
	for i := range 12 {
		req.Records = append(req.Records, &kringv1.BackupRecord{Key: fmt.Append(nil, i)})
	}
	_, err := b.RestoreKeys(restoring.WithPass(ctx, 0), req)
	require.NoError(t, err)
	_, err = cl.Get(ctx, req.Records[0].Key)
	require.NoError(t, err)
	await.Until(t, "the read counts", func() bool { return load() > 0 })
	require.Less(t, load(), uint64(len(req.Records)))
}

// TestRestoreAttributesOfOlderReleases: those stored control characters, which clients now refuse. The restore must not
// depend on how many keys share a transaction.
func TestRestoreAttributesOfOlderReleases(t *testing.T) {
	ctx, _, cl, b := backupCluster(t, 1, 1)
	old := &kringv1.BackupRecord{Key: []byte("old"), Attributes: &kringv1.Attributes{Metadata: map[string]string{"note": "a\nb"}}}
	req := &kringv1.RestoreKeysRequest{ClusterId: cl.Table().Settings.ClusterID, Records: []*kringv1.BackupRecord{old}}
	for existed := range uint32(2) {
		resp, err := b.RestoreKeys(ctx, req)
		require.NoError(t, err)
		require.Equal(t, existed, resp.Existed)
	}
	got, err := cl.Get(ctx, old.Key)
	require.NoError(t, err)
	require.Equal(t, old.Attributes.Metadata, got.Attributes.Metadata)
}

func TestMarks(t *testing.T) {
	ctx, _, cl, b := backupCluster(t, 1, 1)
	read := func(mark *kringv1.BackupMark) *kringv1.ReadPageResponse {
		resp, err := b.ReadPage(ctx, &kringv1.ReadPageRequest{ClusterId: cl.Table().Settings.ClusterID, Mark: mark})
		require.NoError(t, err)
		return resp
	}
	put, err := cl.Put(ctx, []byte("a"), nil)
	require.NoError(t, err)
	mark := read(nil).Mark
	require.Equal(t, put.Version, mark.Seq)
	_, err = cl.Put(ctx, []byte("a"), nil)
	require.NoError(t, err)
	for name, c := range map[string]struct {
		change func(*kringv1.BackupMark)
		proven bool
	}{
		"the same":                      {func(*kringv1.BackupMark) {}, true},
		"of another primary":            {func(m *kringv1.BackupMark) { m.Run, m.Epoch = 2, 0 }, true},
		"another entry with its number": {func(m *kringv1.BackupMark) { m.Seq++ }, false},
		"a lost entry":                  {func(m *kringv1.BackupMark) { m.Seq, m.Fingerprint = m.Seq+2, 0 }, false},
		"trimmed":                       {func(m *kringv1.BackupMark) { m.Fingerprint = 0 }, true},
		"trimmed, of another process":   {func(m *kringv1.BackupMark) { m.Fingerprint, m.Run = 0, 2 }, false},
		"trimmed, of another epoch":     {func(m *kringv1.BackupMark) { m.Fingerprint, m.Epoch = 0, 0 }, false},
	} {
		changed := proto.CloneOf(mark)
		c.change(changed)
		resp := read(changed)
		require.Equal(t, c.proven, !resp.Unproven, name)
		require.Equal(t, c.proven, resp.Count == 1, name)
	}
}
