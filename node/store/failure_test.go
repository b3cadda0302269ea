package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

var errDisk = errors.New("the disk is broken")

// failing opens a store with ten entries. After a call of arm, its disk fails every operation that match selects.
func failing(t *testing.T, match func(errorfs.Op) bool) (h *storetest.Handle, arm func()) {
	t.Helper()
	var armed atomic.Bool
	options := storetest.Small()
	options.FlushEvery = time.Hour
	options.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && match(op) {
			return errDisk
		}
		return nil
	}))
	s, err := store.New("node", options)
	require.NoError(t, err)
	h = storetest.NewHandle(t, s)
	h.Write(5, storetest.Puts(1, 10, 1)...)
	return h, func() { armed.Store(true) }
}

func inLog(op errorfs.Op) bool { return strings.HasPrefix(op.Path, "node/log/") }

// requireStopped checks that the store has stopped permanently and has reported that once.
func requireStopped(t *testing.T, h *storetest.Handle) {
	t.Helper()
	err := h.Await(1 << 40)
	require.ErrorIs(t, err, store.ErrClosed)
	require.ErrorIs(t, err, errDisk)
	_, _, err = h.Get(5, []byte("key-1"))
	require.ErrorIs(t, err, store.ErrClosed)
	_, err = h.Entries(5, 1, 1, 1)
	require.ErrorIs(t, err, store.ErrClosed)
	require.ErrorIs(t, h.Apply(nil), store.ErrClosed)
	require.ErrorIs(t, h.Flush(), store.ErrClosed)
	_, err = h.Count(5)
	require.ErrorIs(t, err, store.ErrClosed)
	before := h.Stats()
	h.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: 5, Epoch: 9}})
	require.Equal(t, before.Records, h.Stats().Records)
	require.NoError(t, h.Close())
	require.Equal(t, 1, h.Failures())
}

// TestFailures breaks the disk in several ways, each under a store of its own. The store must stop at the first error
// and never retry.
func TestFailures(t *testing.T) {
	for name, match := range map[string]func(errorfs.Op) bool{
		"log sync":  func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpFileSyncData },
		"log write": func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpFileWriteAt },
	} {
		t.Run(name, func(t *testing.T) {
			h, arm := failing(t, match)
			arm()
			h.Log(5, storetest.Puts(11, 20, 1)...)
			requireStopped(t, h)
		})
	}
	t.Run("new segment", func(t *testing.T) {
		h, arm := failing(t, func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpCreate })
		arm()
		h.Log(5, storetest.Put(11, 1, "large", strings.Repeat("v", 100<<10)))
		requireStopped(t, h)
	})
	for name, kinds := range map[string][]errorfs.OpKind{
		"table created": {errorfs.OpCreate},
		"table written": {errorfs.OpFileWrite},
		"table synced":  {errorfs.OpFileSync, errorfs.OpFileSyncData},
	} {
		t.Run(name, func(t *testing.T) {
			h, arm := failing(t, func(op errorfs.Op) bool {
				return path.Ext(op.Path) == ".sst" && slices.Contains(kinds, op.Kind)
			})
			arm()
			require.ErrorIs(t, h.Flush(), store.ErrClosed)
			requireStopped(t, h)
		})
	}
}

// TestFailedSyncIsNotRetried fails one sync of the log and lets the next succeed. The data of the failed sync may be
// lost by then, so the store must not report its records as durable.
func TestFailedSyncIsNotRetried(t *testing.T) {
	var syncs atomic.Int64
	h, arm := failing(t, func(op errorfs.Op) bool {
		return inLog(op) && op.Kind == errorfs.OpFileSyncData && syncs.Add(1) == 1
	})
	arm()
	position := h.Log(5, storetest.Puts(11, 20, 1)...)
	require.ErrorIs(t, h.Await(position), errDisk)
	require.Less(t, h.Stats().Synced, position)
	requireStopped(t, h)
}

// TestFlushByTimer checks that the timer flushes changes, and that an idle store writes nothing.
func TestFlushByTimer(t *testing.T) {
	var tables atomic.Int64
	options := storetest.Small()
	options.FlushEvery = time.Millisecond
	created := make(chan struct{}, 100)
	options.FS = flushWatcher{vfs.NewMem(), func() {
		tables.Add(1)
		created <- struct{}{}
	}}
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	before := tables.Load()
	for range before {
		<-created
	}
	h.Write(5, storetest.Puts(1, 10, 1)...)
	<-created
	require.NoError(t, h.Flush()) // waits for the flush in progress
	after := tables.Load()
	require.NoError(t, h.Flush())
	require.Equal(t, after, tables.Load(), "nothing changed, so nothing is written")
	require.NoError(t, h.Close())
}

// flushWatcher reports the tables of flushes. Compactions create theirs at any time.
type flushWatcher struct {
	vfs.FS
	created func()
}

func (w flushWatcher) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if path.Ext(name) == ".sst" && category == "pebble-memtable-flush" {
		w.created()
	}
	return w.FS.Create(name, category)
}

// TestWaitingPartition leaves entries of one partition uncommitted, while another writes many times as much as the log
// may hold. The log must stay small and keep the uncommitted entries, also after restarts.
func TestWaitingPartition(t *testing.T) {
	fs := vfs.NewCrashableMem()
	options := storetest.Small()
	options.FS, options.RetainBytes, options.RetainFor, options.FlushEvery = fs, 128<<10, 1, time.Hour
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	waiting := storetest.Puts(1, 20, 3)
	h.Write(1, waiting[:5]...)
	require.NoError(t, h.Await(h.Log(1, waiting[5:]...)))
	seq := uint64(0)
	for range 200 {
		for range 10 {
			seq++
			h.Write(2, storetest.Put(seq, 1, "key", strings.Repeat("v", 1000)))
		}
		require.NoError(t, h.Flush())
	}
	require.Less(t, h.Stats().LogBytes, uint64(256<<10))
	check := func(s store.Store) {
		t.Helper()
		got, err := s.Entries(1, 6, 20, 1<<20)
		require.NoError(t, err)
		require.Len(t, got, 15)
		for i, b := range got {
			require.Equal(t, entry.Encode(nil, waiting[5+i]), b)
		}
	}
	check(h)
	require.NoError(t, h.Close())
	for range 3 {
		s, err = store.New("node", options)
		require.NoError(t, err)
		require.EqualValues(t, 5, s.Recovered()[0].Applied)
		require.EqualValues(t, 20, s.Recovered()[0].Last)
		check(s)
		require.NoError(t, s.Close())
	}
	s, err = store.New("node", options)
	require.NoError(t, err)
	h = storetest.NewHandle(t, s)
	h.Commit(1, waiting[5:]...)
	h.Write(1, storetest.Puts(21, 25, 4)...)
	require.NoError(t, h.Close())
}

// TestLargeWaitingPartitions leaves entries of one or three partitions uncommitted, in each more than half of what the
// log may hold. Meanwhile another partition writes many times as much. The log must stay within a few times the size of
// the uncommitted entries. In total it may write at most 2.5 times what the other partition wrote.
func TestLargeWaitingPartitions(t *testing.T) {
	const retain, each, written = 128 << 10, 10_000, 4000 * 1000
	for name, large := range map[string][]ring.PartitionID{"one": {1}, "three": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			options := storetest.Small()
			fs := vfs.NewMem()
			options.FS, options.RetainBytes, options.RetainFor, options.FlushEvery = fs, retain, 1, time.Hour
			s, err := store.New("node", options)
			require.NoError(t, err)
			h := storetest.NewHandle(t, s)
			waits := uint64(0)
			for _, id := range large {
				for seq := range uint64(12) {
					h.Log(id, storetest.Put(seq+1, 1, "key", strings.Repeat("w", each)))
					waits += each
				}
			}
			small := storetest.Puts(1, 5, 1)
			require.NoError(t, h.Await(h.Log(7, small...)))
			most := uint64(0)
			for seq := range uint64(4000) {
				h.Write(8, storetest.Put(seq+1, 1, "key", strings.Repeat("v", 1000)))
				if seq%20 == 0 {
					require.NoError(t, h.Flush())
					most = max(most, h.Stats().LogBytes)
				}
			}
			t.Logf("%d KiB waited, the log had at most %d KiB", waits>>10, most>>10)
			require.Less(t, most, 2*retain+4*waits)
			for _, id := range large {
				got, err := h.Entries(id, 1, 12, 1<<20)
				require.NoError(t, err)
				require.Len(t, got, 12)
			}
			require.NoError(t, h.Close())
			// Segments are numbered in the order in which they are filled. So the highest number shows how much the log
			// wrote.
			newest, files := 0, list(t, fs, "node/log", ".log")
			_, err = fmt.Sscanf(path.Base(files[len(files)-1]), "%d.log", &newest)
			require.NoError(t, err)
			require.Less(t, newest*int(options.SegmentBytes), 5*written/2)
			s, err = store.New("node", options)
			require.NoError(t, err)
			require.Len(t, s.Recovered(), len(large)+2)
			require.EqualValues(t, 12, s.Recovered()[0].Last)
			got, err := s.Entries(7, 1, 5, 1<<20)
			require.NoError(t, err)
			require.Len(t, got, 5)
			require.NoError(t, s.Close())
		})
	}
}

// unlockedFS has no directory locks. A test can open a directory that a store still has open, as if the process of that
// store had ended.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// TestKilledThenPowerCut kills a process between a write and its sync, starts it again, and then cuts the power. The
// second start may have reported the entries that it found to other members, so the power cut must not lose them.
//
// Sometimes the log writes a sync marker at the same moment. That counts as an operation too, so the process ends before
// it writes the entries. The second start then finds only the synced entries, which proves nothing, and the test tries
// again.
func TestKilledThenPowerCut(t *testing.T) {
	const attempts = 20
	for range attempts {
		found, after := killedBeforeSync(t)
		require.Len(t, found, 1)
		s, err := reopen(after)
		require.NoError(t, err)
		require.Equal(t, found, s.Recovered())
		require.NoError(t, s.Close())
		if found[0].Last == 12 {
			return
		}
		require.EqualValues(t, 10, found[0].Last)
	}
	require.Fail(t, "the process never ended between the write and its sync", "in %d attempts", attempts)
}

// killedBeforeSync syncs ten entries and kills the process while it writes two more. found is what the second start
// recovers. after is the disk after a power cut that follows the second start.
func killedBeforeSync(t *testing.T) (found []entry.Recovered, after *vfs.MemFS) {
	t.Helper()
	disk := vfs.NewCrashableMem()
	files := &crashFS{FS: unlockedFS{disk}}
	options := storetest.Small()
	options.FS, options.FlushEvery = files, time.Hour
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	require.NoError(t, h.Await(h.Log(5, storetest.Puts(1, 10, 1)...)))
	operations := 0
	files.mu.Lock()
	files.cut = func() {
		// The calls come before the write, in the middle of it, and before the sync. The process ends at the third.
		operations++
		if operations != 3 {
			return
		}
		options.FS = unlockedFS{disk}
		second, err := store.New("node", options)
		if err != nil {
			t.Error(err)
			return
		}
		found = second.Recovered()
		after = disk.CrashClone(vfs.CrashCloneCfg{})
		if err := second.Close(); err != nil {
			t.Error(err)
		}
	}
	files.mu.Unlock()
	require.NoError(t, h.Await(h.Log(5, storetest.Puts(11, 12, 1)...)))
	files.mu.Lock()
	files.cut = nil
	files.mu.Unlock()
	if err := h.Close(); err != nil { // the second start has changed the files of this store
		require.ErrorIs(t, err, store.ErrClosed)
	}
	return found, after
}

// TestSyncsAreTheFileSystems checks that every sync of the log goes through Options.FS, even if that wraps the
// operating system's file system. Files there have descriptors, through which syncs could bypass the wrapper.
func TestSyncsAreTheFileSystems(t *testing.T) {
	dir := t.TempDir()
	var syncs atomic.Int64
	options := storetest.Small()
	options.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasPrefix(op.Path, path.Join(dir, "log")) {
			syncs.Add(1)
		}
		return nil
	}))
	s, err := store.New(dir, options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	for seq := range uint64(10) {
		before := syncs.Load()
		h.Write(5, storetest.Puts(seq+1, seq+1, 1)...)
		require.Greater(t, syncs.Load(), before, "a record that is durable was synced")
	}
	require.NoError(t, h.Close())
}

// TestManifestFailsWhileDataIsFlushed fails all writes of the manifest, Pebble's list of tables. After that, Pebble
// accepts no data. Apply must not wait forever to flush staged data to Pebble, or the store could not be closed.
func TestManifestFailsWhileDataIsFlushed(t *testing.T) {
	if !inChild(t) {
		return
	}
	var armed atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && strings.Contains(op.Path, "MANIFEST") && (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileSync) {
			return errDisk
		}
		return nil
	}))
	const memTable = 1 << 20
	s, err := store.New("node", store.Options{
		FS: fs, Node: "n1", ReserveBytes: 1, FlushEvery: time.Hour, FlushBytes: 2 * memTable, MemTableBytes: memTable,
	})
	require.NoError(t, err)
	const partitions, each = 64, 2000
	for seq := uint64(1); seq <= each; seq++ {
		var records []entry.Record
		for p := range ring.PartitionID(partitions) {
			records = append(records, entry.Record{Kind: entry.RecordEntry, Partition: p, Seq: seq, Epoch: 1, Payload: entry.Encode(nil, manifestPut(seq))})
		}
		s.Append(records)
	}
	armed.Store(true)
	for i := uint64(0); err == nil && i < partitions*each; i++ {
		err = s.Apply([]store.Applied{{Partition: ring.PartitionID(i % partitions), Entry: manifestPut(i/partitions + 1)}})
	}
	require.ErrorIs(t, err, store.ErrClosed)
	require.ErrorContains(t, err, errDisk.Error()) // Pebble keeps only the text of the error
	require.NoError(t, s.Close())
	syscall.Exit(0)
}

// TestLastFlushFails fails the table that Close writes. Pebble retries a failed flush forever, but Close must return.
func TestLastFlushFails(t *testing.T) {
	h, arm := failing(t, func(op errorfs.Op) bool { return op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") })
	arm()
	require.ErrorIs(t, h.Close(), errDisk)
}

// TestCompactionFailsDuringClose fails a directory sync while Close waits for the compaction that makes it. Pebble's
// goroutine then never returns, but Close must.
func TestCompactionFailsDuringClose(t *testing.T) {
	if !inChild(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		var compacting atomic.Bool
		fail := make(chan struct{})
		options := storetest.Small()
		options.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpFileSync || op.Path != "node/data" || !bytes.Contains(debug.Stack(), []byte("(*DB).compact(")) {
				return nil
			}
			compacting.Store(true)
			<-fail
			return errDisk
		}))
		s, err := store.New("node", options)
		require.NoError(t, err)
		h := storetest.NewHandle(t, s)
		for seq := uint64(1); !compacting.Load(); seq++ {
			require.Less(t, seq, uint64(12), "no compaction began")
			h.Write(5, storetest.Put(seq, 1, "key", "value"))
			require.NoError(t, h.Flush())
			synctest.Wait()
		}
		closed := make(chan error, 1)
		go func() { closed <- h.Close() }()
		synctest.Wait()
		require.Empty(t, closed)
		close(fail)
		synctest.Wait()
		require.Len(t, closed, 1, "Close still waits")
		require.ErrorIs(t, <-closed, errDisk)
		syscall.Exit(0)
	})
}

func manifestPut(seq uint64) *entry.Entry {
	return &entry.Entry{Op: entry.OpPut, Seq: seq, Epoch: 1, Key: fmt.Append(nil, seq), Value: make([]byte, 10)}
}
