package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// maxOpenValueFiles is how many files stay open between reads.
const maxOpenValueFiles = 256

// errFileGone means that the collector has removed a file since its pointer was read. The key has another record now.
var errFileGone = errors.New("store: the value file was removed")

// valueFiles knows all files that pointers may refer to: log segments, and the files in data/values. A file keeps its
// number when it moves from the one to the other.
//
// A file is removed only if no record in Pebble refers to it, and every view from before that is closed. A read
// without a view can lose the race against the removal, and starts again (errFileGone).
type valueFiles struct {
	reads           *cold.Disk
	fs              vfs.FS
	logDir, dataDir string
	onMissing       func(number uint64) // notes a file that was deleted from outside
	anyNumber       bool                // a salvage opens whatever a pointer names, because the V records may be damaged

	mu        sync.Mutex // no other lock is taken while it is held
	all       map[uint64]*valueFile
	open      map[*valueFile]struct{}
	bytes     int64             // of all sealed and retired files
	added     uint64            // files so far
	views     map[uint64]uint64 // by number: the newest file that the view may read, as counted by added
	viewCount uint64            // opened so far
}

type fileState uint8

const (
	fileGrowing fileState = iota // new pointers to it may still reach Pebble
	fileSealed                   // in data/values, and pointers to it only disappear
	fileRetired                  // durably without pointers; views may still read it
)

type valueFile struct {
	number    uint64
	state     fileState
	size      int64    // 0 while it grows
	handle    vfs.File // nil: not open
	moved     bool     // handle may be of the removed segment
	readers   int
	damaged   atomic.Bool // a repair has searched it
	ordinal   uint64      // valueFiles.added with this file
	retiredAt uint64      // views up to this number may read it
	// shrinksTo is the share of its uncompressed bytes that would be left after compression; 0: not known yet. Only
	// the collector uses it.
	shrinksTo float64
}

func (f *valueFiles) init(fs vfs.FS, logDir, dataDir string) {
	f.fs, f.logDir, f.dataDir = fs, logDir, dataDir
	f.all, f.open, f.views = make(map[uint64]*valueFile), make(map[*valueFile]struct{}), make(map[uint64]uint64)
}

// add adds a growing file.
func (f *valueFiles) add(number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.added++
	f.all[number] = &valueFile{number: number, ordinal: f.added}
}

// seal hands a growing file over to the collector.
func (f *valueFiles) seal(number uint64, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	file := f.all[number]
	file.state, file.size = fileSealed, size
	f.bytes += size
}

func (f *valueFiles) has(number uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[number] != nil
}

// usage returns the number of all files, and the size of those in data/values.
func (f *valueFiles) usage() (count int, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.all), f.bytes
}

func (f *valueFiles) inState(state fileState) (files []*valueFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.all {
		if file.state == state {
			files = append(files, file)
		}
	}
	return files
}

// appendValue appends the value that at refers to, and checks it.
func (f *valueFiles) appendValue(dst []byte, at pointer) ([]byte, error) {
	if at.compressed() {
		stored := make([]byte, at.stored)
		if err := f.readAt(stored, at); err != nil {
			return dst, err
		}
		return f.appendStored(dst, stored, at)
	}
	start := len(dst)
	dst = extend(dst, int(at.length))
	if err := f.readAt(dst[start:], at); err != nil {
		return dst, err
	}
	return dst, f.verify(dst[start:], at)
}

// appendStored is appendValue for a caller that has read the stored bytes.
func (f *valueFiles) appendStored(dst, stored []byte, at pointer) ([]byte, error) {
	if !at.compressed() {
		return append(dst, stored...), f.verify(stored, at)
	}
	start := len(dst)
	dst, ok := appendDecompressed(dst, stored, int(at.length))
	if !ok {
		return dst, f.damaged(at)
	}
	return dst, f.verify(dst[start:], at)
}

func (f *valueFiles) verify(value []byte, at pointer) error {
	if crc32.Checksum(value, castagnoli) != at.checksum {
		return f.damaged(at)
	}
	return nil
}

func (f *valueFiles) damaged(at pointer) error {
	what := fmt.Sprintf("a value of %d bytes fails its checksum", at.length)
	return &valueError{at: at, error: diskio.CorruptAt(f.presentName(at.file), int64(at.offset), what)}
}

// extend makes b longer by n bytes of any content.
func extend(b []byte, n int) []byte {
	if b == nil {
		return make([]byte, n)
	}
	return slices.Grow(b, n)[:len(b)+n]
}

func (f *valueFiles) readAt(b []byte, at pointer) error { return f.readWith(vfs.File.ReadAt, b, at) }

// readSpan is readAt for a job. b may cover several values.
func (f *valueFiles) readSpan(b []byte, at pointer) error {
	return f.readWith(cold.ReadInBackground, b, at)
}

type fileReader func(f vfs.File, b []byte, offset int64) (int, error)

func (f *valueFiles) readWith(read fileReader, b []byte, at pointer) error {
	if err := f.readStored(read, b, at); err != nil {
		return &valueError{at: at, error: err}
	}
	return nil
}

func (f *valueFiles) readStored(read fileReader, b []byte, at pointer) (err error) {
	file, handle := f.acquire(at.file)
	if file == nil {
		// The error proves damage, unless the reader has no view and finds another pointer when it looks again.
		return fmt.Errorf("%w: %w", errFileGone, f.missing(at.file))
	}
	defer func() { err = firstError(err, f.release(file)) }()
	if handle == nil {
		if handle, err = f.openFile(file); err != nil {
			return err
		}
	}
	n, err := read(handle, b, int64(at.offset))
	switch {
	case n == len(b):
		return nil
	case err == nil || errors.Is(err, io.EOF):
		return diskio.CorruptAt(f.presentName(at.file), int64(at.offset), "the file ends within a value")
	}
	// The handle may have been opened under the file's name in the log. Confirm needs the present one.
	if failed := new(iofs.PathError); errors.As(err, &failed) {
		err = &iofs.PathError{Op: failed.Op, Path: f.presentName(at.file), Err: failed.Err}
	}
	return fmt.Errorf("store: value at offset %d: %w", at.offset, err)
}

// acquire keeps a file from being closed or removed until release. file is nil if there is none.
func (f *valueFiles) acquire(number uint64) (file *valueFile, handle vfs.File) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.anyNumber && f.all[number] == nil {
		f.all[number] = &valueFile{number: number}
	}
	if file = f.all[number]; file == nil {
		return nil, nil
	}
	file.readers++
	return file, file.handle
}

// release ends a read. If too many files are open, it closes a random one that is not being read.
func (f *valueFiles) release(file *valueFile) error {
	var idle vfs.File
	f.mu.Lock()
	file.readers--
	if file.moved && file.readers == 0 {
		idle, file.moved = f.takeHandle(file), false
	} else if knob.Exceeds("store.open-files", len(f.open), maxOpenValueFiles) {
		for other := range f.open {
			if other.readers == 0 {
				idle = f.takeHandle(other)
				break
			}
		}
	}
	f.mu.Unlock()
	return closeIfOpen(idle)
}

// reopen closes a file that has left the log, once it is not being read. If it was copied, the open segment would keep
// its space.
func (f *valueFiles) reopen(number uint64) error {
	file, _ := f.acquire(number)
	f.mu.Lock()
	file.moved = true
	f.mu.Unlock()
	return f.release(file)
}

// takeHandle returns the handle of a file, which then counts as closed. mu must be held.
func (f *valueFiles) takeHandle(file *valueFile) vfs.File {
	handle := file.handle
	file.handle = nil
	delete(f.open, file)
	return handle
}

func closeIfOpen(handle vfs.File) error {
	if handle == nil {
		return nil
	}
	return handle.Close()
}

// openFile opens an acquired file. It looks in the log first, because files move only from there to data/values.
func (f *valueFiles) openFile(file *valueFile) (vfs.File, error) {
	handle, err := f.fs.Open(f.logName(file.number))
	if errors.Is(err, iofs.ErrNotExist) {
		handle, err = f.fs.Open(f.name(file.number))
	}
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, f.missing(file.number)
	}
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	f.mu.Lock()
	if file.handle == nil {
		file.handle, handle = handle, nil
		f.open[file] = struct{}{}
	}
	kept := file.handle
	f.mu.Unlock()
	return kept, closeIfOpen(handle)
}

// beginView keeps all present files until endView. Call it before a snapshot or an iterator of Pebble is created.
func (f *valueFiles) beginView() (view uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewCount++
	f.views[f.viewCount] = math.MaxUint64
	return f.viewCount
}

// limitView lets a long view keep only the files that exist now. Call it after the view's snapshot of Pebble was created.
func (f *valueFiles) limitView(view uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.views[view] = f.added
}

// keeps reports whether a view may read a retired file. mu must be held.
func (f *valueFiles) keeps(view uint64, file *valueFile) bool {
	return view <= file.retiredAt && file.ordinal <= f.views[view]
}

// keptBy returns the bytes of the retired files that a view keeps.
func (f *valueFiles) keptBy(view uint64) (bytes uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.all {
		if file.state == fileRetired && f.keeps(view, file) {
			bytes += uint64(file.size)
		}
	}
	return bytes
}

func (f *valueFiles) endView(view uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.views, view)
}

// retire notes that Pebble has no pointer to the files, and no V record.
func (f *valueFiles) retire(files []*valueFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range files {
		file.state, file.retiredAt = fileRetired, f.viewCount
	}
}

// forget forgets a retired file, unless it may still be read. If ok is true, the caller must remove it.
func (f *valueFiles) forget(file *valueFile) (ok bool, err error) {
	f.mu.Lock()
	ok = file.readers == 0 && f.all[file.number] == file // of two callers, only one removes it
	for view := range f.views {
		ok = ok && !f.keeps(view, file)
	}
	var handle vfs.File
	if ok {
		handle = f.takeHandle(file)
		delete(f.all, file.number)
		f.bytes -= file.size
	}
	f.mu.Unlock()
	return ok, closeIfOpen(handle)
}

// close closes all files. No read may be in progress.
func (f *valueFiles) close() (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for file := range f.open {
		err = errors.Join(err, f.takeHandle(file).Close())
	}
	return err
}
