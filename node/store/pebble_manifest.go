package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Pebble's MANIFEST lists its tables. Pebble takes a damaged record for the end of that file, and deletes the tables that
// later records name (https://github.com/cockroachdb/pebble/issues/4560). The log makes up for lost flushes, but not for
// a lost snapshot. So the store verifies the file before Pebble opens it. The file is damaged in two cases:
//
//   - A valid record follows an invalid one. Pebble syncs each record before it writes the next.
//   - Its valid records end before the length in the synced file, which each install writes before its flip.
//
// The synced file is text (text_file.go). Older releases ignore it.
const (
	manifestPrefix = "MANIFEST-"
	syncedFile     = "SYNCED"
	syncedFormat   = "kring-synced 1"
	// maxManifestBytes is the size from which Pebble may begin a new file. The store keeps a copy of the file in memory.
	maxManifestBytes = 2 << 20
)

// manifest follows what Pebble writes to its newest MANIFEST.
type manifest struct {
	fs  vfs.FS
	dir string

	saveMu       sync.Mutex // held while the synced file is written; taken before mu
	savedContent []byte     // content of the synced file; nil: not known

	mu      sync.Mutex
	current *manifestFile // nil: none is synced yet
}

// manifestFile is a MANIFEST that Pebble writes. manifest.mu guards its fields.
type manifestFile struct {
	vfs.File
	manifest    *manifest
	name        string // file name without the directory
	content     []byte
	syncedBytes int
	closed      bool
}

func (f *manifestFile) Write(b []byte) (int, error) {
	f.manifest.mu.Lock()
	defer f.manifest.mu.Unlock()
	f.content = append(f.content, b...)
	return f.File.Write(b)
}

func (f *manifestFile) Sync() error {
	f.manifest.mu.Lock()
	defer f.manifest.mu.Unlock()
	if err := f.File.Sync(); err != nil {
		return err
	}
	f.syncedBytes, f.manifest.current = len(f.content), f
	return nil
}

func (f *manifestFile) Close() error {
	f.manifest.mu.Lock()
	defer f.manifest.mu.Unlock()
	f.closed = true
	return f.File.Close()
}

// saveSynced records how much of the MANIFEST is synced. The record is durable on return.
func (m *manifest) saveSynced() error {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	m.mu.Lock()
	var content []byte
	if f := m.current; f != nil {
		content = encodeText(syncedFormat, textField{"manifest", f.name}, textField{"bytes", strconv.Itoa(f.syncedBytes)})
	}
	m.mu.Unlock()
	if bytes.Equal(content, m.savedContent) {
		return nil
	}
	if err := writeText(m.fs, m.dir, syncedFile, content); err != nil {
		return err
	}
	m.savedContent = content
	return nil
}

// repairIfDamaged replaces the MANIFEST if it differs from what Pebble has written. In that case, it returns the file's path.
func (m *manifest) repairIfDamaged() (rewritten string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.current
	if f == nil || f.closed {
		return "", nil
	}
	name := m.fs.PathJoin(m.dir, f.name)
	found, err := diskio.ReadPrefix(m.fs, name, int64(len(f.content)))
	if err != nil && !diskio.IsUnreadable(err) {
		return "", fmt.Errorf("store: %w", err)
	}
	if err == nil && bytes.Equal(found, f.content) {
		return "", nil
	}
	if err := f.replace(name); err != nil {
		return "", fmt.Errorf("store: write %s again: %w", name, err)
	}
	return name, nil
}

// replace continues in a new file with the same name and content. manifest.mu must be held.
func (f *manifestFile) replace(name string) error {
	fs := f.manifest.fs
	temporary := fs.PathJoin(f.manifest.dir, incomingTablePrefix+"manifest")
	file, err := fs.Create(temporary, categoryData)
	if err != nil {
		return err
	}
	if _, err = file.Write(bytes.Clone(f.content)); err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = fs.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	old := f.File
	f.File = file
	return errors.Join(diskio.SyncDir(fs, f.manifest.dir), old.Close())
}

// verify returns ErrCorrupt unless Pebble will find all that it has synced. The directory must have held data before.
func (m *manifest) verify() error {
	names, err := m.fs.List(m.dir)
	if err != nil && !diskio.IsNotExist(err) {
		return fmt.Errorf("store: %w", err)
	}
	for _, marker := range []string{"marker.manifest.", "marker.format-version."} {
		// Without its marker, Pebble would create an empty database, and delete all tables.
		if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, marker) }) {
			return fmt.Errorf("%w: %s* is missing; %s", ErrCorrupt, m.fs.PathJoin(m.dir, marker), diskio.CorruptionAdvice)
		}
	}
	name, err := atomicfs.ReadMarker(m.fs, m.dir, "manifest")
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	synced, err := m.loadSynced(name)
	if err != nil {
		return err
	}
	path := m.fs.PathJoin(m.dir, name)
	content, err := readFile(m.fs, path)
	if diskio.IsNotExist(err) {
		return fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, path, diskio.CorruptionAdvice)
	}
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	if valid := validPrefixLength(content); valid == 0 || valid < synced || hasRecordAfter(content, valid) {
		return diskio.CorruptAt(path, int64(valid), "the list of tables ends or is broken here, and was synced further")
	}
	return nil
}

// loadSynced returns how much of a MANIFEST is known to be synced. A synced file that is damaged or names another MANIFEST
// proves nothing. loadSynced removes it, because Pebble may use that other name again.
func (m *manifest) loadSynced(name string) (int, error) {
	b, found, err := readText(m.fs, m.dir, syncedFile)
	if err != nil || !found {
		return 0, err
	}
	if values, err := decodeText(b, syncedFormat, "manifest", "bytes"); err == nil && values[0] == name {
		return strconv.Atoi(values[1])
	}
	if err := m.fs.Remove(m.fs.PathJoin(m.dir, syncedFile)); err != nil {
		return 0, fmt.Errorf("store: %w", err)
	}
	return 0, diskio.SyncDir(m.fs, m.dir)
}

func readFile(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

// validPrefixLength returns where Pebble stops reading a MANIFEST.
func validPrefixLength(content []byte) (end int) {
	for reader := record.NewReader(bytes.NewReader(content), 0); ; end = int(reader.Offset()) {
		r, err := reader.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err != nil {
			return end
		}
	}
}

// hasRecordAfter reports whether another record begins after the one at offset. It looks for the first chunk of a record
// in LevelDB's log format: a masked CRC-32C of the type and the payload, 4 bytes; the payload's length, 2; the type, 1.
func hasRecordAfter(content []byte, offset int) bool {
	const header, full, first, mask = 7, 1, 2, 0xa282ead8
	le := binary.LittleEndian
	for at := offset + header; at+header <= len(content); at++ {
		chunk := content[at:]
		end, kind := header+int(le.Uint16(chunk[4:])), chunk[header-1]
		if kind != full && kind != first || end > len(chunk) {
			continue
		}
		if le.Uint32(chunk) == bits.RotateLeft32(crc32.Checksum(chunk[header-1:end], castagnoli), -15)+mask {
			return true
		}
	}
	return false
}

// removeOptionsFiles removes the files in which Pebble records its options. They have no checksum, and a wrong byte
// can keep Pebble from opening. Each start writes a new one.
func removeOptionsFiles(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	for _, name := range names {
		if strings.HasPrefix(name, "OPTIONS-") && err == nil {
			err = fs.Remove(fs.PathJoin(dir, name))
		}
	}
	if err != nil && !diskio.IsNotExist(err) {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}
