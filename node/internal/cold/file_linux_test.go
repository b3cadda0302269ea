//go:build linux && (amd64 || arm64)

package cold

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/node/internal/pacer"
)

// realTable returns a file in the page cache. evict removes it from there.
func realTable(t *testing.T, direct bool) (f *file, content []byte, evict func()) {
	name, content := filepath.Join(t.TempDir(), "1.sst"), randomBytes(t, 16*PieceBytes+77)
	require.NoError(t, os.WriteFile(name, content, 0o600))
	opened, err := New(pacer.New()).WrapFS(vfs.Default).Open(name)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, opened.Close()) })
	f = opened.(*file)
	f.fs.supportsDirectIO.Store(direct)
	return f, content, func() {
		require.NoError(t, f.Sync())
		require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		if f.inPageCache(0, len(content)) {
			t.Skip("this file system has no device")
		}
		f.fs.disk.markCold()
	}
}

func TestAnyReadOfARealFile(t *testing.T) {
	for _, direct := range []bool{true, false} {
		f, content, evict := realTable(t, direct)
		requireAnyRead(t, f, content, evict)
	}
}

func TestCachedFilesNeverMakeADiskCold(t *testing.T) {
	for _, withoutWait := range []bool{true, false} {
		f, content, _ := realTable(t, true)
		f.fs.supportsNoWaitReads.Store(withoutWait) // that call fails at the end of the file, as it does at a lock
		requireAnyRead(t, f, content, func() { f.fs.disk.coldScore.Store(maxColdScore) })
		_, err := f.ReadAt(make([]byte, 2), int64(len(content)-1))
		require.Error(t, err)
		require.EqualValues(t, maxColdScore, f.fs.disk.coldScore.Load(), "no read is judged by its time")
		require.False(t, f.fs.disk.Cold())
		require.Zero(t, f.fs.disk.Usage())
	}
}

func TestSequentialReadsLeaveThePageCacheAsItIs(t *testing.T) {
	for _, direct := range []bool{true, false} {
		f, content, evict := realTable(t, direct)
		evict()
		const hot = 5*PieceBytes + 9000
		b := make([]byte, blockBytes)
		_, err := f.ReadAt(b, hot)
		for offset := 0; offset+blockBytes < len(content) && err == nil; offset += blockBytes {
			_, err = f.ReadAt(b, int64(offset))
		}
		require.NoError(t, err)
		require.InDelta(t, len(content)/PieceBytes+3, f.fs.disk.Usage().Operations, 3)
		require.True(t, f.inPageCache(hot, blockBytes))
		cached := slices.DeleteFunc(f.pageCache.residency(nil, f.Fd(), 0, len(content)), isPageAbsent)
		require.Less(t, len(cached)*int(pageBytes), len(content)/4)
	}
}

func TestWriteBackErrorIsNotTakenForAMissingCall(t *testing.T) {
	fs := New(pacer.New()).WrapFS(vfs.Default)
	for offset, want := range map[int64]error{0: nil, -PieceBytes: unix.EINVAL} {
		created, err := fs.Create(filepath.Join(t.TempDir(), "1.sst"), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		f, ok := created.(*writeBackFile)
		if !ok {
			t.Skip("this system has no sync_file_range")
		}
		f.writtenBytes, f.submittedBytes = offset, offset // at a negative offset, the call fails as it does after some device errors
		_, err = f.Write(make([]byte, PieceBytes))
		require.NoError(t, err)
		require.ErrorIs(t, f.SyncData(), want)
		require.ErrorIs(t, f.Close(), want)
	}
}

// pipeFile has a descriptor for which Linux refuses sync_file_range.
type pipeFile struct {
	vfs.File
	pipe *os.File
}

func (f pipeFile) Fd() uintptr { return f.pipe.Fd() }

func TestFilesAreWrittenWithoutTheWriteBackCall(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	fs := New(pacer.New()).WrapFS(vfs.Default).(*observedFS)
	require.False(t, fs.supportsWriteBack(pipeFile{pipe: w}))
	f, err := fs.Create(filepath.Join(t.TempDir(), "1.sst"), vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.Write(make([]byte, PieceBytes))
	require.NoError(t, errors.Join(err, f.Sync(), f.Close(), r.Close(), w.Close()))
	require.Zero(t, fs.disk.Usage().Operations)
}
