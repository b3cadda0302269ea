package node

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// sizedFS reports the free space of a disk with so many bytes.
type sizedFS struct {
	vfs.FS
	bytes int64
}

func (f sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(max(f.bytes-f.used("/"), 1))}, nil
}

// used skips files that are deleted meanwhile.
func (f sizedFS) used(path string) (bytes int64) {
	if info, err := f.Stat(path); err == nil && !info.IsDir() {
		return info.Size()
	}
	if names, err := f.List(path); err == nil {
		for _, name := range names {
			bytes += f.used(f.PathJoin(path, name))
		}
	}
	return bytes
}

// slowMove re-replicates a copy of 2 MiB at 64 KiB/s, which takes 36 s, while clients overwrite one of its keys.
type slowMove struct {
	disk   int64 // bytes
	writes int   // writes of 32 KiB each second
}

const slowMoveReserve = 2 << 20

type slowMoveResult struct {
	took                           time.Duration
	minFreeBytes, maxRetainedBytes uint64
	hurried                        bool
	fromLog                        float64
}

func (s slowMove) run(t *testing.T) (r slowMoveResult) {
	v := unstartedVirtual(t)
	v.disk = func(m *member) (store.Store, error) {
		return store.New(string(m.id), store.Options{
			FS: sizedFS{vfs.NewMem(), s.disk}, Node: m.id, SegmentBytes: 256 << 10, MemTableBytes: 256 << 10, CacheBytes: 1 << 20, FlushBytes: 128 << 10,
			RetainBytes: 256 << 10, RetainMoreBytes: 256 << 10, ReserveBytes: slowMoveReserve, ReclaimAfter: 6 * time.Second,
		})
	}
	v.startAll(3, ring.Settings{Partitions: 1, Replicas: 3, MinInSync: 2, Level: ring.NewestLevel})
	v.fill(32)
	joiner, cl := v.wipe(), v.client()
	v.coordinator.limit(&kringv1.TransferLimits{BytesPerSecond: 64 << 10, RepairBytesPerSecond: 64 << 10, TimePermille: 600})
	v.pass(5 * time.Second)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; s.writes > 0 && ctx.Err() == nil; i++ {
			if _, err := cl.Put(ctx, []byte("hot"+strconv.Itoa(i%2)), []byte(storetest.Noise(uint64(i), 32<<10))); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
			v.pass(time.Second / time.Duration(s.writes))
		}
	})
	v.start(joiner)
	primary, began := v.coordinator.current().Partitions[0].Primary.Node, time.Now()
	for r.minFreeBytes = uint64(s.disk); !v.coordinator.current().Partitions[0].IsInSync(joiner.node.self()); v.pass(200 * time.Millisecond) {
		require.Less(t, time.Since(began), 3*time.Minute, "the move ends")
		beat := v.coordinator.beat(primary)
		r.minFreeBytes = min(r.minFreeBytes, beat.GetLoad().GetDiskFreeBytes())
		for _, a := range beat.GetMoveAccounts() {
			r.maxRetainedBytes, r.hurried = max(r.maxRetainedBytes, a.GetKeptBytes()), r.hurried || a.GetHurryBytesPerSecond() > 0
		}
	}
	r.took, r.fromLog = time.Since(began), counted(t, joiner.node.metrics.receivedBytes[viaLog][1])
	t.Logf("%+v", r)
	require.InDelta(t, 1, counted(t, joiner.node.metrics.snapshots.WithLabelValues("in", "ok")), 0, "it never starts over")
	return r
}

func TestVirtualSlowMoveKeepsToItsLimit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := slowMove{disk: 16 << 20}.run(t)
		require.Greater(t, r.took, 30*time.Second)
		require.False(t, r.hurried)
		require.Less(t, r.maxRetainedBytes, uint64(1<<10))
	})
}

// Clients write four times as fast as the limit allows. The joiner catches up in about the time of its snapshot.
func TestVirtualSlowMoveOfAHotPartitionEnds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := slowMove{disk: 1 << 30, writes: 8}.run(t)
		require.False(t, r.hurried)
		require.Less(t, r.took, 85*time.Second)
		require.InEpsilon(t, 9<<20, r.maxRetainedBytes, 0.25, "the writes during the snapshot")
	})
}

func TestVirtualSlowMoveHurriesBeforeTheDiskIsLow(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := slowMove{disk: 14 << 20, writes: 16}.run(t)
		require.True(t, r.hurried)
		require.Greater(t, r.minFreeBytes, uint64(2*slowMoveReserve))
	})
}
