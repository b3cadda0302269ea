package store

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
)

// slowFS delays every write by takes.
type slowFS struct {
	vfs.FS
	takes time.Duration
}

type slowFile struct {
	vfs.File
	takes time.Duration
}

func (f slowFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	return slowFile{file, f.takes}, err
}

func (f slowFile) Write(b []byte) (int, error) {
	<-time.After(f.takes)
	return f.File.Write(b)
}

// Beside requests, the writer of a table pauses less as its backlog grows. Writers of other files never pause.
func TestTablesAreWrittenWithPauses(t *testing.T) {
	const writes, table, turn = 5, "000007.sst", time.Millisecond
	for name, c := range map[string]struct {
		file                                  string
		flush, unhurried, closing, full, idle bool
		sublevels                             int32
		dirtyPercent                          int64
		pause                                 time.Duration
	}{
		"a compaction":        {file: table, sublevels: calmSublevels, pause: 13 * turn},
		"on an idle node":     {file: table, idle: true, pause: turn},
		"with many runs":      {file: table, sublevels: urgentSublevels - 1, pause: turn},
		"an urgent one":       {file: table, sublevels: urgentSublevels},
		"in a closing store":  {file: table, closing: true},
		"on a full disk":      {file: table, full: true, pause: turn},
		"an awaited flush":    {file: table, flush: true, pause: turn},
		"one that has time":   {file: table, flush: true, unhurried: true, pause: 9 * turn},
		"before the next one": {file: table, flush: true, unhurried: true, dirtyPercent: 100, pause: turn},
		"another file":        {file: "MANIFEST-000001"},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, category := &diskStore{pacing: newCompactionPacing()}, categoryCompaction
			d.space.fs = slowFS{vfs.NewMem(), turn}
			d.space.full.Store(c.full)
			d.pacing.flushCanWait.Store(c.unhurried)
			d.pacing.closing.Store(c.closing)
			d.pacing.sublevels.Store(c.sublevels)
			d.pacing.dirtyPercent.Store(c.dirtyPercent)
			if !c.idle {
				makeBusy(d.Pacer())
			}
			if c.flush {
				category = "pebble-memtable-flush"
			}
			file, err := pacedFS{FS: d.space.fs, manifest: new(manifest), pacing: &d.pacing, space: &d.space}.Create(c.file, category)
			require.NoError(t, err)
			begun := time.Now()
			for range writes {
				n, err := file.Write(make([]byte, tableWriteBytes))
				require.NoError(t, err)
				require.Equal(t, tableWriteBytes, n)
			}
			require.InDelta(t, writes*(turn+c.pause), time.Since(begun), float64(time.Microsecond), name)
			require.NoError(t, file.Close())
		})
	}
}

// makeBusy lets a pacer see requests, for the next 200 ms at least.
func makeBusy(p *pacer.Pacer) {
	p.UrgentIfIdle()
	for range 10 {
		p.RecordRequest()
	}
}

// A table reaches the disk in large writes, and whole with any kind of sync.
func TestTablesAreBuffered(t *testing.T) {
	for name, end := range map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
		"SyncTo": func(f vfs.File) error { _, err := f.SyncTo(1); return err },
	} {
		fs := pacedFS{FS: vfs.NewMem(), pacing: new(newCompactionPacing())}
		file, err := fs.Create("000007.sst", categoryCompaction)
		require.NoError(t, err)
		onDisk := func() []byte {
			reader, err := fs.FS.Open("000007.sst")
			require.NoError(t, err)
			content, err := io.ReadAll(reader)
			require.NoError(t, firstError(err, reader.Close()))
			return content
		}
		var written []byte
		for i := range byte(20) {
			block := bytes.Repeat([]byte{i}, 4096)
			written = append(written, block...)
			_, err := file.Write(block)
			require.NoError(t, err)
		}
		require.Len(t, onDisk(), tableWriteBytes, name)
		require.NoError(t, end(file))
		require.Equal(t, written, onDisk(), name)
	}
}

// heldCompactionsFS lets compactions wait until release is closed.
type heldCompactionsFS struct {
	vfs.FS
	release chan struct{}
}

func (f heldCompactionsFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == categoryCompaction {
		<-f.release
	}
	return f.FS.Create(name, category)
}

// Installs flush Pebble themselves. If compactions waited beside that, Pebble would soon block all writes. When compactions have
// caught up, the pauses must return without a further flush.
func TestPausesFollowTheBacklog(t *testing.T) {
	fs := heldCompactionsFS{vfs.NewMem(), make(chan struct{})}
	d, o := new(diskStore), Options{FS: fs, MemTableBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler)}
	d.pacing = newCompactionPacing()
	require.NoError(t, o.FS.MkdirAll("data", 0o700))
	db, _, err := openPebbleDB(&manifest{fs: o.FS, dir: "data"}, o, &d.pacing, &diskSpace{fs: o.FS}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	require.Equal(t, pacer.CanWait, d.pacing.compactionBacklog())
	var backlogs []pacer.Urgency
	for range urgentSublevels - 1 {
		require.NoError(t, db.Set([]byte("key"), nil, pebble.NoSync))
		require.NoError(t, db.Flush())
		backlogs = append(backlogs, d.pacing.compactionBacklog())
	}
	require.IsIncreasing(t, backlogs[calmSublevels+1:]) // Pebble may move the first table down
	close(fs.release)
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	require.Equal(t, pacer.CanWait, d.pacing.compactionBacklog())
	require.NoError(t, db.Close())
}

// Tables that overlap in a chain, as flushes and arriving copies do, each get a sublevel of their own.
func TestBacklogCountsOnlyTablesOverOneKey(t *testing.T) {
	fs := heldCompactionsFS{vfs.NewMem(), make(chan struct{})}
	o := Options{FS: fs, MemTableBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler)}
	require.NoError(t, fs.MkdirAll("data", 0o700))
	b, fail := new(newCompactionPacing()), func(err error) { t.Error(err) }
	db, _, err := openPebbleDB(&manifest{fs: fs, dir: "data"}, o, b, &diskSpace{fs: fs}, fail)
	require.NoError(t, err)
	for key := range byte(stallSublevels + 3) {
		require.NoError(t, db.Set([]byte{key}, nil, pebble.NoSync))
		require.NoError(t, db.Set([]byte{key + 1}, nil, pebble.NoSync))
		require.NoError(t, db.Flush())
		require.Equal(t, pacer.CanWait, b.compactionBacklog())
	}
	require.GreaterOrEqual(t, db.Metrics().Levels[0].Sublevels, int32(stallSublevels))
	close(fs.release)
	require.NoError(t, db.Close())
}

// A backlog that is counted between Pebble's event and its new list of tables would stay until the next flush.
func TestBacklogFallsWithTheEndOfACompaction(t *testing.T) {
	b, counted := new(newCompactionPacing()), make(chan struct{})
	ended := func(pebble.CompactionInfo) {
		b.sublevelsStale.Store(true)
		go func() { b.refreshSublevels(); close(counted) }()
		select {
		case <-counted:
		case <-time.After(50 * time.Millisecond): // a correct count waits until this function has returned
		}
	}
	db, err := pebble.Open("data", &pebble.Options{
		FS: vfs.NewMem(), DisableAutomaticCompactions: true, EventListener: &pebble.EventListener{CompactionEnd: ended},
	})
	require.NoError(t, err)
	b.db.Store(db)
	for range noSpaceFatalSublevels {
		require.NoError(t, firstError(db.Set([]byte("key"), nil, pebble.NoSync), db.Flush()))
	}
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	<-counted
	require.NoError(t, db.Close())
	require.Zero(t, b.sublevels.Load())
}

func TestFlushesWaitForSlowCompactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := heldCompactionsFS{vfs.NewMem(), make(chan struct{})}
		o := Options{FS: fs, MemTableBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler)}
		require.NoError(t, fs.MkdirAll("data", 0o700))
		b := new(newCompactionPacing())
		db, _, err := openPebbleDB(&manifest{fs: fs, dir: "data"}, o, b, &diskSpace{fs: fs}, func(err error) { t.Error(err) })
		require.NoError(t, err)
		done := make(chan error, 1)
		go func() {
			var err error
			for range 2 * stallSublevels {
				err = firstError(err, db.Set([]byte("key"), nil, pebble.NoSync), db.Flush())
			}
			done <- err
		}()
		<-time.After(time.Minute)
		runs, prioritized := db.Metrics().Levels[0].Sublevels, b.device.Prioritized(cold.WorkTables)
		close(fs.release)
		require.NoError(t, firstError(<-done, db.Close()))
		require.EqualValues(t, stallSublevels, runs)
		require.True(t, prioritized)
		require.False(t, b.device.Prioritized(cold.WorkTables))
	})
}

func TestFlushesHavePriorityDuringAWriteStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, release, done := new(newCompactionPacing()), make(chan struct{}), make(chan error, 1)
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				<-release
			}
			return nil
		}))
		o := Options{FS: fs, MemTableBytes: 256 << 10, Logger: slog.New(slog.DiscardHandler)}
		db, _, err := openPebbleDB(&manifest{fs: fs, dir: "data"}, o, b, &diskSpace{fs: fs}, func(err error) { t.Error(err) })
		require.NoError(t, err)
		write := func(count byte) (err error) {
			for key := range count {
				err = firstError(err, db.Set([]byte{key}, make([]byte, 32<<10), pebble.NoSync))
			}
			return err
		}
		require.NoError(t, write(12))
		synctest.Wait()
		before := b.urgency(false, 0)
		go func() { done <- write(40) }()
		synctest.Wait()
		during := b.urgency(false, 0)
		close(release)
		require.NoError(t, <-done)
		after := b.urgency(false, 0)
		require.NoError(t, db.Close())
		require.Equal(t, []pacer.Urgency{pacer.Due, pacer.Urgent, pacer.Due}, []pacer.Urgency{before, during, after})
	})
}

// tightFS reports free bytes, but takes only so many as are left.
type tightFS struct {
	vfs.FS
	free, left *uint64
}

func (f tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: *f.free}, nil
}

type tightFile struct {
	vfs.File
	fs tightFS
}

func (f tightFile) Write(b []byte) (int, error) {
	size := uint64(len(b))
	if *f.fs.left < size {
		return 0, syscall.ENOSPC
	}
	*f.fs.free, *f.fs.left = *f.fs.free-size, *f.fs.left-size
	return len(b), nil
}

// A compaction keeps its margin to the byte. If another writer has taken the room meanwhile, it ends without harm too.
func TestCompactionsEndWithoutRoom(t *testing.T) {
	const leave, block = 10_000, 1000
	for _, c := range []struct{ free, left, writes uint64 }{
		{free: leave - 1, left: leave - 1},
		{free: leave + 5*block, left: leave + 5*block, writes: 5},
		{free: leave + 100*block, left: leave + 100*block, writes: 100},
		{free: 1 << 30, left: 3 * block, writes: 3},
	} {
		fs := tightFS{free: &c.free, left: &c.left}
		table := &pacedTableFile{File: tightFile{fs: fs}, space: &diskSpace{fs: fs}, minFreeBytes: leave}
		write := func() error {
			table.buffer = make([]byte, block)
			return table.writeBuffer()
		}
		for range c.writes {
			require.NoError(t, write())
		}
		require.ErrorIs(t, write(), errCompactionNoSpace)
		require.NoError(t, table.writeBuffer(), "Pebble must still be able to close the file")
	}
}
