package store_test

import (
	"os"
	"strings"
	"syscall"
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

// TestIdleStoreFreesDeletedData runs on virtual time, with the default times. After the deletes, nothing is written.
func TestIdleStoreFreesDeletedData(t *testing.T) {
	for name, size := range map[string]int{"values in value files": largeBytes, "values in Pebble": 1000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const total = 4 << 20
				l := newLarge(t, store.Options{FS: newQuotaFS(1 << 40), SegmentBytes: 64 << 10, MemTableBytes: 1 << 20, FlushBytes: 1 << 20, HistoryBytes: 1 << 30})
				for i := range total / size {
					l.put(largeKey(i), storetest.Noise(l.seq, size))
				}
				time.Sleep(store.DefaultFlushEvery) //nolint:forbidigo // virtual time
				for key := range l.want {
					l.seq++
					l.Write(5, &entry.Entry{Op: entry.OpDelete, Seq: l.seq, Epoch: 1, Key: []byte(key)})
				}
				require.Greater(t, l.Stats().LogBytes, uint64(total))
				time.Sleep(store.DefaultHistoryFor + store.DefaultFlushEvery) //nolint:forbidigo // virtual time
				s := l.Stats()
				require.Less(t, s.LogBytes+s.DataBytes, uint64(total/10), "%+v", s)
			})
		})
	}
}

// TestFewDeletesFreeAFullDisk deletes a fifth of the values. The disk has room for less than one rewritten file.
func TestFewDeletesFreeAFullDisk(t *testing.T) {
	const keys = 400
	q := newQuotaFS(1 << 30)
	options := largeOptions(q)
	options.SegmentBytes, options.ReserveBytes, options.FlushEvery = 512<<10, 64<<20, 10*time.Millisecond
	l := newLarge(t, options)
	l.fill(keys, 1)
	await.Until(t, "space is reserved for a rewrite", func() bool {
		l.put("small", "")
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.used["node/RESERVE"] > 2<<20
	})
	before := l.valueBytes()
	q.leave(100 << 10)
	for i := 0; i < keys; i += 5 {
		l.put(largeKey(i), "")
	}
	await.Until(t, "the space returns", func() bool { return l.Stats().FreeBytes > 0 && l.valueBytes() < before*85/100 })
	l.requireAll(l, 5)
}

// TestDrainedStoreFreesAFullDisk drops partitions that share their files with a small one that stays.
func TestDrainedStoreFreesAFullDisk(t *testing.T) {
	const partitions, keys = 8, 200
	q := newQuotaFS(1 << 30)
	options := largeOptions(q)
	options.ReserveBytes, options.MemTableBytes, options.FlushBytes = 64<<20, 8<<20, 8<<20
	l := newLarge(t, options)
	l.put("stays", "v")
	for p := range ring.PartitionID(partitions) {
		for i := range uint64(keys) {
			l.Write(10+p, storetest.Put(i+1, 1, largeKey(int(i)), storetest.Noise(i+keys*uint64(p), 1000)))
		}
	}
	require.NoError(t, l.Flush())
	before := l.Stats().DataBytes
	q.leave(4 << 20)
	await.Until(t, "the disk is full", func() bool { return l.Stats().FreeBytes > 0 && l.Full() })
	for p := range ring.PartitionID(partitions) {
		empty, err := l.Snapshot(9)
		require.NoError(t, err)
		installAll(t, l.Handle, 10+p, empty)
		require.NoError(t, empty.Close())
	}
	await.Until(t, "the space returns", func() bool { return l.Stats().DataBytes < before/4 })
	l.requireAll(l, 5)
}

// TestDroppedPartitionWaitsForRoom drops a partition that shares its table with much data that stays. The disk has no room for
// the compaction. The store must continue, and free the space once there is room. It runs on virtual time.
func TestDroppedPartitionWaitsForRoom(t *testing.T) {
	const keys, size = 800, 1000
	for name, reserve := range map[string]int64{"full disk": 64 << 20, "small reserve": 200 << 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := newQuotaFS(1 << 30)
				options := largeOptions(q)
				options.ReserveBytes, options.MemTableBytes, options.FlushBytes = reserve, 8<<20, 8<<20
				l := newLarge(t, options)
				var dropped []*entry.Entry
				for i := range uint64(keys / 4) {
					dropped = append(dropped, storetest.Put(i+1, 1, largeKey(int(i)), storetest.Noise(keys+i+1, size)))
				}
				l.Write(7, storetest.Put(1, 1, "stays", "v"))
				l.writeAll("k", 1, asPut)
				l.Write(6, dropped...)
				l.writeAll("k", keys, func(_ int, e *entry.Entry) { e.Value = []byte(storetest.Noise(e.Seq, size)) })
				l.writeAll("z", 1, asPut) // the log drops its large segment now, and frees nothing later
				require.NoError(t, store.CompactAll(l.Store))
				time.Sleep(time.Minute) //nolint:forbidigo // virtual time
				q.leave(300 << 10)
				emptied(t, l.Handle, 6)
				require.NoError(t, l.Flush())
				time.Sleep(5 * time.Minute) //nolint:forbidigo // virtual time
				require.NoError(t, l.Flush(), "the store continues")
				require.Greater(t, l.Stats().DataBytes, uint64(keys*size*5/4))

				q.leave(8 << 20)
				// A disk with room waits for further deletions, for a random time.
				time.Sleep(time.Minute + 2*store.DefaultReclaimAfter) //nolint:forbidigo // virtual time
				require.Less(t, l.Stats().DataBytes, uint64(keys*size*9/8))
			})
		})
	}
}

// splitFS refuses links, and renames between log/ and data/.
type splitFS struct {
	*quotaFS
	linkError syscall.Errno
}

func (s splitFS) Link(from, to string) error {
	return &os.LinkError{Op: "link", Old: from, New: to, Err: s.linkError}
}

func (s splitFS) Rename(from, to string) error {
	if strings.HasPrefix(from, "node/log") != strings.HasPrefix(to, "node/log") {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	}
	return s.quotaFS.Rename(from, to)
}

func TestValueFilesWithoutLinks(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EXDEV, syscall.EPERM, syscall.ENOTSUP} {
		var fs vfs.FS = splitFS{newQuotaFS(1 << 30), errno}
		options := largeOptions(fs)
		l := newLarge(t, options)
		for range 4 {
			l.put("read in the log", storetest.Noise(l.seq, largeBytes))
			l.fill(50, 1)
			l.requireAll(l, 5)
			require.NoError(t, store.Collect(l.Store))
		}
		require.Less(t, l.valueBytes(), int64(2*50*largeBytes), errno)
		require.NoError(t, l.Close())
		l.open(options)
		l.requireAll(l, 5)
	}
}

func TestDeletedSmallValuesFreeAFullDisk(t *testing.T) {
	slowtest.Mark(t)
	const keys = 2000
	q := newQuotaFS(1 << 30)
	options := largeOptions(q)
	options.ReserveBytes = 64 << 20
	l := newLarge(t, options)
	for i := range keys {
		l.put(largeKey(i), storetest.Noise(l.seq, 1000))
	}
	require.NoError(t, l.Flush())
	q.leave(8 << 20)
	for i := 0; i < keys; i += 2 {
		l.seq++
		l.Write(5, &entry.Entry{Op: entry.OpDelete, Seq: l.seq, Epoch: 1, Key: []byte(largeKey(i))})
		delete(l.want, largeKey(i))
	}
	await.Until(t, "the space returns", func() bool { return l.Stats().DataBytes < keys*1000*2/3 })
	l.requireAll(l, 5)
}
