package store_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// The tests of this file run on virtual time, with the default times. A disk with lowFree bytes stays low, and never becomes full.
const lowReserve, lowFree = 64 << 20, 150 << 20

func onQuota(t *testing.T) (*large, *quotaFS) {
	q := newQuotaFS(1 << 40)
	return newLarge(t, store.Options{
		FS: q, SegmentBytes: 64 << 10, RetainBytes: 128 << 10, HistoryBytes: 1 << 30, MemTableBytes: 8 << 20, ReserveBytes: lowReserve,
	}), q
}

// idleFor lets time pass. It reads the statistics each second, as heartbeats do, and returns the bytes that the store takes.
func (l *large) idleFor(d time.Duration) uint64 {
	for range d / time.Second {
		l.Stats()
		<-time.After(time.Second)
	}
	s := l.Stats()
	return s.LogBytes + s.DataBytes
}

// TestLowDiskFreesWhatItGivesAway drops an eighth of the copies twice, while another copy is behind.
func TestLowDiskFreesWhatItGivesAway(t *testing.T) {
	const total, log = 4 << 20, 256 << 10
	for name, c := range map[string]struct{ partitions, size int }{
		"value files": {16, largeBytes}, "values in Pebble": {16, 1000}, "small copies": {256, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, q := onQuota(t)
				l.RetainMore(true)
				for i := range total / c.size {
					seq := i/c.partitions + 1
					l.Write(ring.PartitionID(i%c.partitions), storetest.Put(uint64(seq), 1, largeKey(seq), storetest.Noise(uint64(i), c.size)))
				}
				require.NoError(t, l.Flush())
				require.NoError(t, store.CompactAll(l.Store))
				q.leave(lowFree)
				require.Less(t, l.idleFor(30*time.Second), uint64(total*11/10+log), "the log is short")
				for round := range 2 {
					before := l.idleFor(0)
					for p := round; p < c.partitions; p += 8 {
						emptied(t, l.Handle, ring.PartitionID(p))
					}
					require.Less(t, l.idleFor(30*time.Second), before-total/8*3/4, "round %d", round)
				}
			})
		})
	}
}

func TestLowDiskFreesDeletedSmallValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 2000
		l, q := onQuota(t)
		for i := range keys {
			l.put(largeKey(i), storetest.Noise(l.seq, 1000))
		}
		require.NoError(t, l.Flush())
		require.NoError(t, store.CompactAll(l.Store))
		q.leave(lowFree)
		for i := 0; i < keys; i += 8 {
			l.seq++
			l.Write(5, &entry.Entry{Op: entry.OpDelete, Seq: l.seq, Epoch: 1, Key: []byte(largeKey(i))})
		}
		before := l.Stats().DataBytes
		l.idleFor(2 * store.DefaultFlushEvery)
		require.Less(t, l.Stats().DataBytes, before*92/100)
	})
}

// TestDiskThatStaysLowRests overwrites a tenth of the values at a time. Only when the disk becomes low may so little cause a rewrite.
func TestDiskThatStaysLowRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 500
		l, q := onQuota(t)
		l.fill(keys, 1)
		l.fill(keys, 10)
		l.idleFor(time.Minute)
		q.leave(lowFree)
		l.idleFor(time.Minute)
		require.Less(t, l.valueBytes(), int64(keys*largeBytes*107/100))
		before, err := q.List(valuesDir)
		require.NoError(t, err)
		l.fill(keys, 9)
		l.idleFor(10 * time.Minute)
		after, err := q.List(valuesDir)
		require.NoError(t, err)
		kept := slices.DeleteFunc(after, func(name string) bool { return !slices.Contains(before, name) })
		require.Greater(t, len(kept), len(before)*3/4)
		l.requireAll(l, 5)
	})
}
