package wal

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// blockFS reports a block size, and calls onWrite with the end of each write to a segment.
type blockFS struct {
	vfs.FS
	stat    *syscall.Stat_t
	onWrite func(end int)
}

type blockFile struct {
	vfs.File
	fs blockFS
}

type blockInfo struct {
	vfs.FileInfo
	stat *syscall.Stat_t
}

func (fs blockFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return blockFile{f, fs}, err
}

func (f blockFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return blockInfo{info, f.fs.stat}, err
}

func (f blockFile) WriteAt(b []byte, offset int64) (int, error) {
	f.fs.onWrite(int(offset) + len(b))
	return f.File.WriteAt(b, offset)
}

func (i blockInfo) Sys() any { return i.stat }

func TestFirstWriteOfEachBlockCoversIt(t *testing.T) {
	page := os.Getpagesize()
	for stat, block := range map[*syscall.Stat_t]int{
		{Blksize: 512}: page, {Blksize: 16 << 10}: max(page, 16<<10),
		{Blksize: 64 << 10}: 64 << 10, {Blksize: 1 << 20}: page,
	} {
		synctest.Test(t, func(t *testing.T) {
			written := 0
			l := startLog(t, blockFS{vfs.NewMem(), stat, func(end int) { written = max(written, end) }})
			for range 30 {
				commit(t, l, 1, 10_000)
				<-time.After(syncMarkerDelay)
				synctest.Wait()
				used := int(l.DurablePoint().Offset) + frameHeaderBytes
				require.Equal(t, (used+block-1)/block*block, written, "blocks of %d bytes", stat.Blksize)
			}
		})
	}
}
