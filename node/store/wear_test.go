package store_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

func wearOptions(fs vfs.FS) store.Options {
	options := largeOptions(fs)
	options.SegmentBytes, options.MemTableBytes = 1<<20, 8<<20
	return options
}

// writeAll applies an entry for each number to partition 5, and flushes. change gets a put of a key with the prefix.
func (l *large) writeAll(prefix string, count int, change func(i int, e *entry.Entry)) {
	entries := make([]*entry.Entry, count)
	for i := range entries {
		l.seq++
		entries[i] = storetest.Put(l.seq, 1, fmt.Sprintf("%s%06d", prefix, i), "v")
		change(i, entries[i])
	}
	l.Write(5, entries...)
	require.NoError(l.t, l.Flush())
}

func asPut(int, *entry.Entry)        {}
func asDelete(_ int, e *entry.Entry) { e.Op, e.Value = entry.OpDelete, nil }

func expiringAt(millis uint64) func(int, *entry.Entry) {
	return func(_ int, e *entry.Entry) { e.Attributes.ExpiresMillis = millis }
}

func (l *large) awaitExpiryRecords(want int) {
	l.t.Helper()
	await.Until(l.t, fmt.Sprint("the index has ", want, " records"), func() bool {
		n, err := store.ExpiryRecords(l.Store)
		require.NoError(l.t, err)
		return n == want
	})
}

// blocksOf returns how many blocks f reads. It must run on virtual time, so that no background work counts.
func (l *large) blocksOf(f func()) int64 {
	time.Sleep(time.Second) //nolint:forbidigo // virtual time
	synctest.Wait()
	before := store.BlockReads(l.Store)
	f()
	return store.BlockReads(l.Store) - before
}

func (l *large) keepTombstones() {
	release := store.KeepTombstones(l.Store)
	l.t.Cleanup(func() { require.NoError(l.t, release()) })
}

func TestIndexOfExpiriesFollowsTheLiveKeys(t *testing.T) {
	const keys, month = 300, 30 * 24 * 3600 * 1000
	options := wearOptions(vfs.NewMem())
	l := newLarge(t, options)
	for round := range uint64(5) {
		l.writeAll("session/", keys, expiringAt(month+round))
		l.awaitExpiryRecords(keys)
	}
	l.writeAll("session/", keys/3, asPut)
	l.awaitExpiryRecords(keys * 2 / 3)
	l.writeAll("session/", keys*2/3, asDelete)
	l.awaitExpiryRecords(keys / 3)

	for i := range uint64(1000) {
		require.NoError(t, store.AddExpiryRecord(l.Store, 5, month-1-i, fmt.Sprintf("session/%06d", i%keys)))
	}
	require.NoError(t, l.Close())
	l.open(options)
	l.awaitExpiryRecords(keys / 3)
	due, _, err := l.Expired(5, 2*month, keys)
	require.NoError(t, err)
	require.Len(t, due, keys/3)
}

// TestExpiryIsFoundAgain gives a key an expiry whose record the store has deleted, and one below all that it has seen.
func TestExpiryIsFoundAgain(t *testing.T) {
	l := newLarge(t, wearOptions(vfs.NewMem()))
	for _, millis := range []uint64{1e6, 2e6, 1e6, 0, 1e6, 5} {
		l.writeAll("k", 1, expiringAt(millis))
		l.awaitExpiryRecords(min(int(millis), 1))
		var due []store.Expiry
		for now := uint64(1); now != 0 && due == nil; { // as a node follows the times
			var err error
			due, now, err = l.Expired(5, now, 10)
			require.NoError(t, err)
			require.True(t, due != nil || now <= millis || millis == 0, "the next search at %d misses %d", now, millis)
		}
		require.Len(t, due, min(int(millis), 1))
	}
}

const tombstones = 20_000

func TestListingSkipsTombstonesOutsideOfItsRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLarge(t, wearOptions(vfs.NewMem()))
		l.writeAll("m/", 5, asPut)
		l.keepTombstones()
		l.writeAll("a/", tombstones, asDelete)
		l.writeAll("z/", tombstones, asDelete)
		for _, r := range []store.ScanRange{{}, {Reverse: true}, {Count: true}} {
			r.From, r.To, r.Keys, r.Bytes = []byte("m/"), []byte("m0"), 100, 1<<20
			require.Less(t, l.blocksOf(func() {
				found, err := l.Store.Scan([]ring.PartitionID{4, 5, 6}, r)
				require.NoError(t, err)
				require.Equal(t, 5, len(found.Keys)+int(found.Count))
			}), int64(20), "%+v", r)
		}
	})
}

func TestListingsStopSteppingOverTheirOwnTombstones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := wearOptions(vfs.NewMem())
		options.ReclaimAfter = 24 * time.Hour
		l := newLarge(t, options)
		l.writeAll("queue/", tombstones+1, func(i int, e *entry.Entry) {
			e.Value = []byte(storetest.Noise(e.Seq, 100))
		})
		l.writeAll("unrelated/", 1, asPut)
		for i := range tombstones { // they stay in the memtable, where Pebble itself compacts nothing
			l.seq++
			l.Commit(5, l.logged(&entry.Entry{Op: entry.OpDelete, Seq: l.seq, Epoch: 1, Key: fmt.Appendf(nil, "queue/%06d", i)}))
		}
		first := func() {
			found, err := l.Store.Scan([]ring.PartitionID{5}, store.ScanRange{From: []byte("queue/"), Keys: 1})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("queue/%06d", tombstones), string(found.Keys[0].Key))
		}
		require.Greater(t, l.blocksOf(first), int64(100))
		for range 30 {
			first()
		}
		require.Less(t, l.blocksOf(first), int64(10))
	})
}

func (l *large) logged(e *entry.Entry) *entry.Entry {
	l.Log(5, e)
	return e
}

func TestListingEndsWithItsCaller(t *testing.T) {
	l := newLarge(t, wearOptions(vfs.NewMem()))
	l.writeAll("k", 10, asPut)
	gone := make(chan struct{})
	close(gone)
	_, err := l.Store.Scan([]ring.PartitionID{5}, store.ScanRange{Count: true, Done: gone})
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, l.Flush(), "the store continues")
}

func TestCleanersContinueBehindTheirTombstones(t *testing.T) {
	slowtest.Mark(t)
	answered := func(millis uint64) func(int, *entry.Entry) {
		return func(_ int, e *entry.Entry) {
			e.HybridTime, e.Idempotency = millis<<16, &entry.Idempotency{Key: fmt.Append(nil, e.Seq), Hash: []byte("12345678")}
		}
	}
	synctest.Test(t, func(t *testing.T) {
		const kept = entry.AnswersKeptMillis
		l := newLarge(t, wearOptions(vfs.NewMem()))
		l.writeAll("k", tombstones, func(i int, e *entry.Entry) {
			answered(kept)(i, e)
			e.Attributes.ExpiresMillis = 1000
		})
		l.keepTombstones()
		l.writeAll("k", tombstones, answered(3*kept))
		search := func() {
			for next := uint64(1); next != 0; {
				due, then, err := l.Expired(5, 2000, 128)
				require.NoError(t, err)
				require.Empty(t, due)
				next = then
			}
		}
		search()
		search() // steps over the last tombstones of the first one, which may lie in several tables
		require.Less(t, l.blocksOf(search), int64(10))
		require.Less(t, l.blocksOf(func() {
			l.seq++
			e := storetest.Put(l.seq, 1, "k", "v")
			answered(3*kept+1)(0, e)
			l.Write(5, e)
			pass(time.Second)
		}), int64(10))

		l.writeAll("k", 1, answered(kept)) // the clock has gone back
		late := fmt.Append(nil, l.seq)
		l.writeAll("k", 1, answered(3*kept+2))
		pass(time.Second)
		_, ok, err := l.Answer(5, late)
		require.NoError(t, err)
		require.False(t, ok)
	})
}

// TestDeletesFreeAFullDiskAtEveryLevel runs on virtual time.
func TestDeletesFreeAFullDiskAtEveryLevel(t *testing.T) {
	const keys, size = 4000, 1000
	for name, c := range map[string]struct {
		free    int64
		deleted []int
	}{
		"few of many":                       {8 << 20, []int{keys / 25}},
		"no room for a copy of the data":    {1 << 20, []int{keys * 9 / 10}},
		"no room until further keys follow": {1 << 20, []int{keys / 4, keys}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := newQuotaFS(1 << 30)
				options := largeOptions(q)
				options.ReserveBytes, options.MemTableBytes = 64<<20, 8<<20
				l := newLarge(t, options)
				l.writeAll("k", keys, func(_ int, e *entry.Entry) { e.Value = []byte(storetest.Noise(e.Seq, size)) })
				l.writeAll("z", 1, asPut)
				time.Sleep(time.Hour) //nolint:forbidigo // virtual time
				before := int(l.Stats().DataBytes)
				q.leave(c.free)
				deleted := 0
				for _, deleted = range c.deleted {
					l.writeAll("k", deleted, asDelete)
					time.Sleep(55 * time.Second) //nolint:forbidigo // virtual time
				}
				require.NoError(t, l.Flush())
				require.Less(t, int(l.Stats().DataBytes), before-deleted*size*3/4)
			})
		})
	}
}
