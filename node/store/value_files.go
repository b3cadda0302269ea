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
	device           *cold.Disk
	fs               vfs.FS
	logDir, dataDir  string
	onMissing        func(number uint64) // records a file that was deleted from outside
	openUnregistered bool                // a salvage opens whatever a pointer names, because the V records may be damaged

	mu         sync.Mutex // no other lock is taken while it is held
	byNumber   map[uint64]*valueFile
	openFiles  map[*valueFile]struct{}
	bytes      int64 // size of all sealed and retired files
	addedCount uint64
	// Views maps a view's number to the newest file that the view may read, as counted by addedCount.
	views     map[uint64]uint64
	viewCount uint64 // opened so far
}

type fileState uint8

const (
	fileGrowing fileState = iota // new pointers to it may still reach Pebble
	fileSealed                   // the file is in data/values, and pointers to it only disappear
	fileRetired                  // durably without pointers; views may still read it
)

type valueFile struct {
	number          uint64
	state           fileState
	size            int64    // 0 while it grows
	handle          vfs.File // nil: not open
	handleStale     bool     // handle may be of the removed segment
	readers         int
	damaged         atomic.Bool // a repair has searched it
	ordinal         uint64      // valueFiles.addedCount with this file
	lastVisibleView uint64      // views up to this number may read it
	// compressionRatio is the share of its uncompressed bytes that would be left after compression; 0: not known yet. Only
	// the collector uses it.
	compressionRatio float64
}

func (f *valueFiles) init(fs vfs.FS, logDir, dataDir string) {
	f.fs, f.logDir, f.dataDir = fs, logDir, dataDir
	f.byNumber, f.openFiles, f.views = make(map[uint64]*valueFile), make(map[*valueFile]struct{}), make(map[uint64]uint64)
}

// add adds a growing file.
func (f *valueFiles) add(number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addedCount++
	f.byNumber[number] = &valueFile{number: number, ordinal: f.addedCount}
}

// seal hands a growing file over to the collector.
func (f *valueFiles) seal(number uint64, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	file := f.byNumber[number]
	file.state, file.size = fileSealed, size
	f.bytes += size
}

func (f *valueFiles) has(number uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byNumber[number] != nil
}

// usage returns the number of all files, and the size of those in data/values.
func (f *valueFiles) usage() (count int, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.byNumber), f.bytes
}

func (f *valueFiles) inState(state fileState) (files []*valueFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.byNumber {
		if file.state == state {
			files = append(files, file)
		}
	}
	return files
}

// appendValue appends the value that at refers to, and checks it.
func (f *valueFiles) appendValue(dst []byte, at valuePointer) ([]byte, error) {
	if at.compressed() {
		stored := make([]byte, at.storedLength)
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
func (f *valueFiles) appendStored(dst, stored []byte, at valuePointer) ([]byte, error) {
	if !at.compressed() {
		return append(dst, stored...), f.verify(stored, at)
	}
	start := len(dst)
	dst, ok := appendDecompressed(dst, stored, int(at.length))
	if !ok {
		return dst, f.checksumError(at)
	}
	return dst, f.verify(dst[start:], at)
}

func (f *valueFiles) verify(value []byte, at valuePointer) error {
	if crc32.Checksum(value, castagnoli) != at.checksum {
		return f.checksumError(at)
	}
	return nil
}

func (f *valueFiles) checksumError(at valuePointer) error {
	what := fmt.Sprintf("a value of %d bytes fails its checksum", at.length)
	return &valueError{ptr: at, error: diskio.CorruptAt(f.currentPath(at.file), int64(at.offset), what)}
}

// extend makes b longer by n bytes of any content.
func extend(b []byte, n int) []byte {
	if b == nil {
		return make([]byte, n)
	}
	return slices.Grow(b, n)[:len(b)+n]
}

func (f *valueFiles) readAt(b []byte, at valuePointer) error {
	return f.readWith(vfs.File.ReadAt, b, at)
}

// readInBackground is readAt for a job. b may cover several values.
func (f *valueFiles) readInBackground(b []byte, at valuePointer) error {
	return f.readWith(cold.ReadInBackground, b, at)
}

type fileReader func(f vfs.File, b []byte, offset int64) (int, error)

func (f *valueFiles) readWith(read fileReader, b []byte, at valuePointer) error {
	if err := f.readStored(read, b, at); err != nil {
		return &valueError{ptr: at, error: err}
	}
	return nil
}

func (f *valueFiles) readStored(read fileReader, b []byte, at valuePointer) (err error) {
	file, handle := f.acquire(at.file)
	if file == nil {
		// The error proves damage, unless the reader has no view and finds another pointer when it looks again.
		return fmt.Errorf("%w: %w", errFileGone, f.missingFileError(at.file))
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
		return diskio.CorruptAt(f.currentPath(at.file), int64(at.offset), "the file ends within a value")
	}
	// The handle may have been opened under the file's name in the log. Confirm needs the present one.
	if failed := new(iofs.PathError); errors.As(err, &failed) {
		err = &iofs.PathError{Op: failed.Op, Path: f.currentPath(at.file), Err: failed.Err}
	}
	return fmt.Errorf("store: value at offset %d: %w", at.offset, err)
}

// acquire keeps a file from being closed or removed until release. file is nil if there is none.
func (f *valueFiles) acquire(number uint64) (file *valueFile, handle vfs.File) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.openUnregistered && f.byNumber[number] == nil {
		f.byNumber[number] = &valueFile{number: number}
	}
	if file = f.byNumber[number]; file == nil {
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
	if file.handleStale && file.readers == 0 {
		idle, file.handleStale = f.takeHandle(file), false
	} else if knob.Exceeds("store.open-files", len(f.openFiles), maxOpenValueFiles) {
		for other := range f.openFiles {
			if other.readers == 0 {
				idle = f.takeHandle(other)
				break
			}
		}
	}
	f.mu.Unlock()
	return closeIfOpen(idle)
}

// invalidateHandle closes a file that has left the log, once it is not being read. If it was copied, the open segment would keep
// its space.
func (f *valueFiles) invalidateHandle(number uint64) error {
	file, _ := f.acquire(number)
	f.mu.Lock()
	file.handleStale = true
	f.mu.Unlock()
	return f.release(file)
}

// takeHandle returns the handle of a file, which then counts as closed. mu must be held.
func (f *valueFiles) takeHandle(file *valueFile) vfs.File {
	handle := file.handle
	file.handle = nil
	delete(f.openFiles, file)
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
	handle, err := f.fs.Open(f.logPath(file.number))
	if errors.Is(err, iofs.ErrNotExist) {
		handle, err = f.fs.Open(f.path(file.number))
	}
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, f.missingFileError(file.number)
	}
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	f.mu.Lock()
	if file.handle == nil {
		file.handle, handle = handle, nil
		f.openFiles[file] = struct{}{}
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

// limitViewToExisting lets a long view keep only the files that exist now. Call it after the view's snapshot of Pebble was created.
func (f *valueFiles) limitViewToExisting(view uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.views[view] = f.addedCount
}

// viewPins reports whether a view may read a retired file. mu must be held.
func (f *valueFiles) viewPins(view uint64, file *valueFile) bool {
	return view <= file.lastVisibleView && file.ordinal <= f.views[view]
}

// bytesPinnedBy returns the bytes of the retired files that a view keeps.
func (f *valueFiles) bytesPinnedBy(view uint64) (bytes uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.byNumber {
		if file.state == fileRetired && f.viewPins(view, file) {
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

// retire records that Pebble has no pointer to the files, and no V record.
func (f *valueFiles) retire(files []*valueFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range files {
		file.state, file.lastVisibleView = fileRetired, f.viewCount
	}
}

// tryUnregister forgets a retired file, unless it may still be read. If ok is true, the caller must remove it.
func (f *valueFiles) tryUnregister(file *valueFile) (ok bool, err error) {
	f.mu.Lock()
	ok = file.readers == 0 && f.byNumber[file.number] == file // only one of two callers removes it
	for view := range f.views {
		ok = ok && !f.viewPins(view, file)
	}
	var handle vfs.File
	if ok {
		handle = f.takeHandle(file)
		delete(f.byNumber, file.number)
		f.bytes -= file.size
	}
	f.mu.Unlock()
	return ok, closeIfOpen(handle)
}

// close closes all files. No read may be in progress.
func (f *valueFiles) close() (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for file := range f.openFiles {
		err = errors.Join(err, f.takeHandle(file).Close())
	}
	return err
}
