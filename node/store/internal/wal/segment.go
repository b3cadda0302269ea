package wal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// segment is one file of the log.
type segment struct {
	number    uint64
	name      string // full path; changes when the file is recycled
	file      vfs.File
	size      int64 // size of the file; set once, so that a later sync never records a new size
	usedBytes int64 // size of its frames, set when it is sealed
	// firstAddress is the address of the first batch frame, which lies at startFrameBytes. Addresses count the bytes of all
	// batch frames since the oldest segment that New found.
	firstAddress uint64
	endAddress   uint64 // address after the last frame, once sealed
	sealedAt     time.Time
	// readers counts the reads in progress, during which the file must not be recycled. Log.mu guards it.
	readers int
	retired bool
	// holdsValues is set if pointers may refer to the file (values.go). Log.mu guards it.
	holdsValues bool
	// blockBytes is the unit of the padding. The first writeFrame sets it.
	blockBytes int64
}

// SegmentSuffix ends the name of each segment.
const SegmentSuffix = ".log"

// SegmentName returns the name of a segment's file.
func SegmentName(number uint64) string { return fmt.Sprintf("%012d%s", number, SegmentSuffix) }

// SegmentNumber is the inverse of SegmentName. It returns false for any other name.
func SegmentNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, SegmentSuffix)
	if !ok || len(digits) < 12 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil && n > 0
}

// segmentFiles creates, recycles and removes the files of a log.
type segmentFiles struct {
	fs           vfs.FS
	dir          string
	segmentBytes int64 // size of a file
	pacer        *pacer.Pacer
	// waiters counts the goroutines that wait for a file to be created.
	waiters atomic.Int32
	// skipZeros is set while the traffic is bulk, or once the log needs the new file. Its rest is then only reserved.
	skipZeros atomic.Bool
}

// list returns the numbers of the existing files, ascending.
func (s *segmentFiles) list() ([]uint64, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, err
	}
	var numbers []uint64
	for _, name := range names {
		if n, ok := SegmentNumber(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// pageBytes is the size of each write to a new file: one page. Linux keeps the pages of a larger write together. When
// one of them is written later, it counts all of them as written by the process (/proc/PID/io).
const pageBytes = 4 << 10

// maxBlockBytes is the largest block of Linux's page cache. Network file systems and ZFS report larger sizes, which
// only describe their preferred writes.
const maxBlockBytes = 64 << 10

// blockBytes returns the unit in which the operating system reads a file: a page, or a larger block of its file
// system.
func blockBytes(info os.FileInfo) int64 {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return pageBytes
	}
	if page := os.Getpagesize(); int(stat.Blksize) < page || stat.Blksize > maxBlockBytes {
		return int64(page)
	}
	return int64(stat.Blksize) //nolint:unconvert // its type depends on the platform
}

// writeFrame writes the last frame, with zeros up to the end of a block that it begins. Linux reads a block that is
// not cached before it changes a part of it, which would add a read of the device to most syncs.
func (s *segment) writeFrame(frame []byte, offset int64) error {
	if s.blockBytes == 0 {
		info, err := s.file.Stat()
		if err != nil {
			return fmt.Errorf("store: %w", err)
		}
		s.blockBytes = blockBytes(info)
	}
	end := offset + int64(len(frame))
	if lastBlock := (end - 1) / s.blockBytes * s.blockBytes; lastBlock >= offset {
		frame = append(frame, make([]byte, min(lastBlock+s.blockBytes, s.size)-end)...)
	}
	if _, err := s.file.WriteAt(frame, offset); err != nil {
		return fmt.Errorf("store: write %s at %d: %w", s.name, offset, err)
	}
	return nil
}

// While no goroutine waits for a new file, it is synced in pieces of zeroFillChunkBytes, with pauses between them. If all 16 MiB
// were synced at once, every other sync on that disk would wait for 100 ms (BenchmarkSyncWhileFileIsMade).
const zeroFillChunkBytes = cold.PieceBytes

// create creates a file of size bytes, written and synced, so that later syncs write data only. If that fails, create
// removes the file. While no goroutine waits for the file, create pauses for as long as it works. This leaves the disk
// to others.
func (s *segmentFiles) create(number uint64, size int64) (*segment, error) {
	seg := &segment{number: number, name: s.fs.PathJoin(s.dir, SegmentName(number)), size: size}
	f, err := s.fs.Create(seg.name, Category)
	if err != nil {
		return nil, err
	}
	if err = s.zeroFill(f, size); err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return nil, errors.Join(err, s.fs.Remove(seg.name)) // it may take up the last free space
	}
	if seg.file, err = s.fs.OpenReadWrite(seg.name, Category); err != nil {
		return nil, err
	}
	return seg, s.syncDir()
}

// zeroFill gives a new file its size. A sync into space that is only reserved must also commit the file system's journal.
// That usually takes longer than the write itself, so the file is filled with zeros. For bulk traffic, the zeros
// would cost more: they double what the disk has to write.
func (s *segmentFiles) zeroFill(f vfs.File, size int64) error {
	work := s.pacer.NewWorker(pacer.LogFile, nil)
	for written := int64(0); written < size; written += zeroFillChunkBytes {
		if s.skipZeros.Load() {
			return preallocate(f, written, size)
		}
		if err := writeZeros(f, min(size-written, zeroFillChunkBytes)); err != nil {
			return err
		}
		if written+zeroFillChunkBytes >= size || s.waiters.Load() > 0 {
			continue
		}
		if _, err := f.SyncTo(written + zeroFillChunkBytes); err != nil {
			return err
		}
		work.Pause(context.Background())
	}
	return nil
}

// preallocate extends a file from written to size bytes. Where it cannot reserve space, it writes zeros, which also reveal
// a failing disk.
func preallocate(f vfs.File, written, size int64) error {
	if err := f.Preallocate(written, size-written); diskio.IsNoSpace(err) {
		return err
	} else if err != nil {
		return writeZeros(f, size-written)
	}
	_, err := f.WriteAt([]byte{0}, size-1)
	return err
}

func writeZeros(f vfs.File, bytes int64) error {
	for zeros := make([]byte, pageBytes); bytes > 0; bytes -= pageBytes {
		clear(zeros) // vfs.File may change what it writes
		if _, err := f.Write(zeros[:min(bytes, pageBytes)]); err != nil {
			return err
		}
	}
	return nil
}

// writeStats is what the log has written since it last asked for a file.
type writeStats struct {
	bytes, records, syncs int
	startedAt             time.Time
	syncTime              time.Duration
}

// Writes are large from these averages on.
const (
	bulkRecordBytes = 1 << 10
	bulkSyncBytes   = 12 << 10
)

// The log is busy from this rate on, or if it spends this share of its time in syncs, as it does on a slow disk.
const (
	busyBytesPerSecond = 2 << 20
	busySyncShare      = 0.75
)

// isBulk reports whether zeros would cost more than they save. They are cheap for any writes while the log is not busy.
func (s writeStats) isBulk() bool {
	large := s.bytes > s.records*bulkRecordBytes && s.bytes > s.syncs*bulkSyncBytes
	seconds := time.Since(s.startedAt).Seconds()
	busy := float64(s.bytes) > seconds*busyBytesPerSecond || s.syncTime.Seconds() > seconds*busySyncShare
	return large && busy
}

// recycle gives an old file a new number. Its old frames contain the old number, so they are ignored.
func (s *segmentFiles) recycle(old *segment, number uint64) (*segment, error) {
	seg := &segment{number: number, name: s.fs.PathJoin(s.dir, SegmentName(number)), size: old.size, file: old.file}
	if err := s.fs.Rename(old.name, seg.name); err != nil {
		return nil, err
	}
	return seg, s.syncDir()
}

// remove deletes a file that is not being read.
func (s *segmentFiles) remove(seg *segment) error {
	err := s.fs.Remove(seg.name)
	if diskio.IsNotExist(err) {
		err = nil
	}
	return errors.Join(err, seg.file.Close())
}

func (s *segmentFiles) syncDir() error { return diskio.SyncDir(s.fs, s.dir) }
