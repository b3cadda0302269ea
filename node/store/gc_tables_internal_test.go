package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

const (
	testReclaimAfter = 30 * time.Second
	testReserve      = 1 << 20
)

// deleting is a store without files, whose reclaimer chooses deleted data for a compaction.
type deleting struct {
	*diskStore
	began time.Time
}

func newDeleting(free uint64) *deleting {
	d := &deleting{
		diskStore: newDisk("node", Options{ReclaimAfter: testReclaimAfter, ReserveBytes: testReserve, SegmentBytes: minSegmentBytes, ValueCacheBytes: -1}),
		began:     time.Now(),
	}
	d.reclaimer.batchDelay = testReclaimAfter
	d.space.free.Store(free)
	return d
}

// drop deletes a partition's data at the time began+at.
func (d *deleting) drop(p ring.PartitionID, at time.Duration) {
	d.reclaimer.waitingRanges = append(d.reclaimer.waitingRanges, deletedRange{partition: p, toGeneration: 1, lastVisibleSnapshot: d.snapshotCount, deletedAt: d.began.Add(at)})
}

// requireWait checks that no data is ready for a compaction at the time began+at, and that the next check is due after
// wait.
func (d *deleting) requireWait(t *testing.T, at, wait time.Duration) {
	t.Helper()
	due, again := d.reclaimer.takeDeletedRanges(d.began.Add(at))
	require.Empty(t, due, "compacted at %v", at)
	require.Equal(t, wait, again)
}

// requireNext checks that the data of exactly these partitions is ready for a compaction at the time began+at.
func (d *deleting) requireNext(t *testing.T, at time.Duration, partitions ...ring.PartitionID) {
	t.Helper()
	due, _ := d.reclaimer.takeDeletedRanges(d.began.Add(at))
	require.Len(t, due, len(partitions), "at %v", at)
	for i, p := range partitions {
		require.Equal(t, p, due[i].partition)
	}
	require.Empty(t, d.reclaimer.readyRanges)
}

// TestDeletesAreCoalesced checks that data that is deleted within a short time is compacted together, some time after
// the last deletion.
func TestDeletesAreCoalesced(t *testing.T) {
	d := newDeleting(lowDiskReserves * testReserve)
	d.requireWait(t, 0, never)
	d.drop(1, 0)
	d.requireWait(t, 0, 30*time.Second)
	d.requireWait(t, 29*time.Second, time.Second)
	d.drop(2, 29*time.Second)
	d.requireWait(t, 30*time.Second, 29*time.Second)
	d.requireNext(t, 59*time.Second, 1, 2)
	d.requireWait(t, 60*time.Second, never)
	d.reclaimer.batchDelay = testReclaimAfter
	d.drop(3, 61*time.Second)
	d.requireWait(t, 62*time.Second, 29*time.Second)
}

// TestCoalescingIsBounded deletes data again and again. The wait of the data that was deleted first must still be
// bounded.
func TestCoalescingIsBounded(t *testing.T) {
	d := newDeleting(1 << 40)
	const most = maxReclaimDelayFactor * testReclaimAfter
	var dropped []ring.PartitionID
	for at := time.Duration(0); at < most; at += 20 * time.Second {
		dropped = append(dropped, ring.PartitionID(len(dropped)))
		d.drop(dropped[len(dropped)-1], at)
		d.requireWait(t, at, min(testReclaimAfter, most-at))
	}
	d.requireWait(t, most-time.Second, time.Second)
	d.requireNext(t, most, dropped...)
}

// TestReclaimWaitsDiffer checks that the wait before a compaction is random. So nodes that lose replicas at the same
// time do not compact at the same time.
func TestReclaimWaitsDiffer(t *testing.T) {
	d := newDeleting(1 << 40)
	different := map[time.Duration]bool{}
	for range 100 {
		d.drop(1, 0)
		d.requireNext(t, 2*testReclaimAfter, 1)
		require.GreaterOrEqual(t, d.reclaimer.batchDelay, testReclaimAfter)
		require.LessOrEqual(t, d.reclaimer.batchDelay, 2*testReclaimAfter)
		different[d.reclaimer.batchDelay] = true
	}
	require.Greater(t, len(different), 50)
}

// TestShortSpaceIsGivenBackAtOnce checks that deleted data is compacted without a wait if free space is low or unknown.
// That includes a full disk.
func TestShortSpaceIsGivenBackAtOnce(t *testing.T) {
	for _, free := range []uint64{0, lowDiskReserves*testReserve - 1} {
		d := newDeleting(free)
		d.drop(1, 0)
		d.drop(2, 0)
		d.requireNext(t, 0, 1, 2)
	}
	d := newDeleting(lowDiskReserves * testReserve)
	d.drop(1, 0)
	d.requireWait(t, 0, 30*time.Second)
	d.space.free.Store(testReserve - 1)
	d.space.full.Store(true)
	d.requireNext(t, time.Second, 1)
}

// TestCoalescedWaitsForItsSnapshot checks that deleted data is not compacted while an open snapshot still shows it.
func TestCoalescedWaitsForItsSnapshot(t *testing.T) {
	d := newDeleting(1 << 40)
	d.snapshotCount = 1
	open := &diskSnapshot{number: 1}
	d.snapshots[open] = struct{}{}
	d.drop(1, 0)
	d.requireWait(t, 30*time.Second, never)
	delete(d.snapshots, open)
	d.requireNext(t, 31*time.Second, 1)
}

// openReclaiming opens a store with two tables for the same key, so that a compaction has to write a table.
func openReclaiming(t *testing.T, fs vfs.FS) (*diskStore, keyspan.Span) {
	s, err := New("node", Options{
		FS: fs, ReserveBytes: testReserve, SegmentBytes: minSegmentBytes, ValueCacheBytes: -1,
	})
	require.NoError(t, err)
	d, key := s.(*diskStore), appendDataKey(nil, 1, firstGeneration, []byte("key"))
	for range 2 {
		require.NoError(t, firstError(d.db.Set(key, nil, pebble.NoSync), d.db.Flush()))
	}
	return d, keyspan.Span{From: key, To: keyspan.Successor(key)}
}

// After a round, the job pauses for as long as it has worked. A low disk cannot wait for that.
func TestLowDiskEndsThePauseAfterARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for free, want := range map[uint64]time.Duration{1 << 40: time.Hour, testReserve: never} {
			lastRound := &reclaimJob{lastStepAt: time.Now(), workDuration: time.Hour}
			_, wait, err := newDeleting(free).reclaimer.planDeletedRanges(lastRound)
			require.NoError(t, err)
			require.Equal(t, want, wait) // never: it has looked for deleted ranges, and found none
		}
	})
}

func TestOnlyRangesOfFailedCompactionsWaitAgain(t *testing.T) {
	d := newDeleting(0)
	d.drop(1, 0)
	d.drop(2, 0)
	d.requireNext(t, 0, 1, 2)
	d.reclaimer.finishDeletedRanges([]keyspan.Span{d.reclaimer.currentRanges[1].span(keySpaceAnswer)})
	d.requireNext(t, 0, 2)
	d.reclaimer.finishDeletedRanges(nil)
	require.Zero(t, d.reclaimer.deletedRangeCount())
}

// Listings stay slow until their tombstones are compacted, and the job's pause is a multiple of that time.
func TestCompactionsForListingsHaveTheirFullShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := heldCompactionsFS{vfs.NewMem(), make(chan struct{})}
		d, span := openReclaiming(t, fs)
		urgencyBesideRequests := func() pacer.Urgency {
			synctest.Wait()
			makeBusy(d.Pacer())
			return d.pacing.compactionUrgency(&d.space)
		}
		before := urgencyBesideRequests()
		d.reclaimer.recordScanWaste(minWastedStepsToCompact, []keyspan.Span{span})
		during := urgencyBesideRequests()
		close(fs.release)
		after := urgencyBesideRequests()
		require.NoError(t, d.Close())
		require.Less(t, before, pacer.Due)
		require.Equal(t, pacer.Due, during)
		require.Less(t, after, pacer.Due)
	})
}

// TestFlushAfter checks how long a change waits for a flush: at random, between half of FlushEvery and all of it. The
// wait is at most one second if the disk is full, or if space is low and there is data to delete.
func TestFlushAfter(t *testing.T) {
	for _, c := range []struct {
		every              time.Duration
		full, left, scarce bool
		least, most        time.Duration
	}{
		{every: 5 * time.Minute, least: 150 * time.Second, most: 5 * time.Minute},
		{every: 5 * time.Minute, left: true, least: 150 * time.Second, most: 5 * time.Minute},
		{every: 5 * time.Minute, scarce: true, least: 150 * time.Second, most: 5 * time.Minute},
		{every: 5 * time.Minute, left: true, scarce: true, least: time.Second, most: time.Second},
		{every: 5 * time.Minute, full: true, least: time.Second, most: time.Second},
		{every: time.Millisecond, least: 500 * time.Microsecond, most: time.Millisecond},
		{every: time.Millisecond, full: true, least: time.Millisecond, most: time.Millisecond},
	} {
		d := &diskStore{options: Options{FlushEvery: c.every}, space: diskSpace{reserveBytes: testReserve}}
		if !c.scarce {
			d.space.free.Store(lowDiskReserves * testReserve)
		}
		d.space.full.Store(c.full)
		if c.left {
			d.obsoleteGenerations = []obsoleteGeneration{{partition: 1, generation: 1}}
		}
		different := map[time.Duration]bool{}
		for range 100 {
			after := d.flushDelay()
			require.GreaterOrEqual(t, after, c.least, "%+v", c)
			require.LessOrEqual(t, after, c.most, "%+v", c)
			different[after] = true
		}
		require.Equal(t, c.least < c.most, len(different) > 1, "%+v", c)
	}
}

// roomFS is a disk that reports free bytes of free space.
type roomFS struct {
	vfs.FS
	free uint64
}

func (f *roomFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free}, nil
}

// TestScarceSpaceWakesTheReclaimer checks that the reclaimer wakes up as soon as the store finds that free space is
// low, and not only when the wait ends.
func TestScarceSpaceWakesTheReclaimer(t *testing.T) {
	d := newDeleting(0)
	fs := &roomFS{FS: vfs.NewMem()}
	d.space.fs, d.space.reserveBytes, d.space.onFull = fs, testReserve, func() {}
	d.ballast = ballast{fs: fs, dir: "node", warn: func(string, ...any) {}}
	fs.free = lowDiskReserves * testReserve
	d.checkDiskSpace()
	require.Empty(t, d.reclaimer.wakeCh)
	fs.free--
	d.checkDiskSpace()
	require.Len(t, d.reclaimer.wakeCh, 1)
	require.Len(t, d.collector.wakeCh, 1)
	require.Len(t, d.flusher.flushNowCh, 1)
}

// TestLowCoversTheCoordinatorsLimit: the coordinators count a disk as low until 320 MiB are free, whatever memory the node has.
func TestLowCoversTheCoordinatorsLimit(t *testing.T) {
	for _, memTable := range []int64{1 << 20, DefaultMemTableBytes} {
		d := newDisk("node", Options{MemTableBytes: memTable, ValueCacheBytes: -1})
		d.space.free.Store(320<<20 + DefaultFlushBytes)
		require.True(t, d.space.isLow())
		d.space.free.Store(384 << 20)
		require.False(t, d.space.isLow())
	}
}
