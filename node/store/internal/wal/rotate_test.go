package wal

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/volume"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/pacer"
)

const testSegmentBytes = 4 << 20

func startLog(t *testing.T, fs vfs.FS) *Log {
	p := pacer.New()
	disk := cold.New(p)
	l := New(Config{
		FS: disk.WrapFS(fs), SegmentBytes: testSegmentBytes, Pacer: p, Disk: disk,
		OnSynced: func(uint64, error) {}, OnFail: func(err error) { t.Error(err) }, OnFileCreated: func() {},
	})
	require.NoError(t, l.OpenSegment())
	l.Start()
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l
}

// commit writes records of one size, and returns how long it has waited for their sync.
func commit(t *testing.T, l *Log, records, bytes int) time.Duration {
	began, batch := time.Now(), l.Begin()
	for range records {
		batch.Add(&entry.Record{Kind: entry.RecordEntry, Payload: make([]byte, bytes)}, 1)
	}
	batch.End()
	l.Wake()
	require.NoError(t, l.WaitDurable(l.EndAddress()))
	return time.Since(began)
}

// readAtRandom keeps the disk busy with cold reads until the test ends.
func readAtRandom(t *testing.T, fs vfs.FS) {
	f, err := fs.Open(SegmentName(1))
	require.NoError(t, err)
	var readers sync.WaitGroup
	var ended atomic.Bool
	for i := range int64(16) {
		readers.Go(func() {
			for b := make([]byte, 4096); !ended.Load(); {
				_, err := f.ReadAt(b, i<<16)
				assert.NoError(t, err)
			}
		})
	}
	t.Cleanup(func() {
		ended.Store(true)
		readers.Wait()
		require.NoError(t, f.Close())
	})
}

// noPreallocation is a file system that cannot reserve space.
type noPreallocation struct{ vfs.FS }

type noPreallocationFile struct{ vfs.File }

func (fs noPreallocation) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return noPreallocationFile{f}, err
}

func (noPreallocationFile) Preallocate(int64, int64) error { return syscall.ENOTSUP }

// Without preallocation, the wait depends on the order of goroutines: 340 to 570 ms, and 1 s without priority.
func TestLogDoesNotWaitBehindReadsForItsNextFile(t *testing.T) {
	for fs, limit := range map[vfs.FS]time.Duration{
		vfs.NewMem(): 200 * time.Millisecond, noPreallocation{vfs.NewMem()}: 750 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			var v volume.Volume
			l := startLog(t, v.Files(fs))
			v.Limit(volume.Limits{Operations: 100, Latency: time.Millisecond})
			readAtRandom(t, l.config.FS)
			<-time.After(3 * time.Second) // the queue finds its depth
			var longest time.Duration
			for len(l.Segments()) < 3 {
				longest = max(longest, commit(t, l, 600, 800))
			}
			assert.Less(t, longest, limit)
			assert.False(t, l.config.Disk.Prioritized(cold.WorkLogFiles))
		})
	}
}

func TestFilesGetZerosUnlessLargeWritesKeepTheLogBusy(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		records, bytes int
		latency, pause time.Duration
		zeros          bool
	}{
		"large values at a low rate":     {1, 16_000, ms, 10 * ms, true},
		"large values at a high rate":    {8, 16_000, ms, 10 * ms, false},
		"large values on a slow disk":    {4, 16_000, 50 * ms, 0, false},
		"one caller with 4 KiB":          {1, 4096, ms / 10, 0, true},
		"many callers with small values": {200, 200, ms, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var zeros atomic.Int64
			var v volume.Volume
			v.Limit(volume.Limits{Latency: c.latency})
			l := startLog(t, v.Files(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileWrite && op.Path == SegmentName(2) {
					zeros.Add(pageBytes)
				}
				return nil
			}))))
			for len(l.Segments()) < 2 {
				commit(t, l, c.records, c.bytes)
				<-time.After(c.pause)
			}
			if c.zeros {
				assert.EqualValues(t, testSegmentBytes, zeros.Load(), name)
			} else {
				assert.Zero(t, zeros.Load(), name)
			}
		})
	}
}
