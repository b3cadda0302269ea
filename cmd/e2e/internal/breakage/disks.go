package breakage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/kringdb/kring/bench/faults"
)

// Disks implements faults.Disks for the nodes' data directories. Swap and Restore move no directory: they change which
// directory a node uses.
type Disks struct {
	smallDiskNodes []string // ids of the nodes with a small disk of their own

	mu           sync.Mutex
	currentDirs  map[string]string // the directory that each node uses now, by node id
	originalDirs map[string]string // the directory that each node used at first
}

var _ faults.Disks = (*Disks)(nil)

// NewDisks returns a Disks for the nodes' directories, by node id. small lists the nodes whose directory is on a small
// disk of its own.
func NewDisks(dirs map[string]string, small []string) *Disks {
	d := &Disks{smallDiskNodes: small, currentDirs: make(map[string]string), originalDirs: dirs}
	maps.Copy(d.currentDirs, dirs)
	return d
}

// Dir returns the directory that the node uses now.
func (d *Disks) Dir(id string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.currentDirs[id]
}

// Small implements faults.Disks.
func (d *Disks) Small() []string { return d.smallDiskNodes }

// fillerFile is the file that fills a small disk. It lies beside the node's directory, the only one on that disk.
const fillerFile = "filler"

func (d *Disks) fillerPath(id string) string {
	return filepath.Join(filepath.Dir(d.originalDirs[id]), fillerFile)
}

// Fill implements faults.Disks.
func (d *Disks) Fill(id string) error {
	if !slices.Contains(d.smallDiskNodes, id) {
		return fmt.Errorf("the disk of %s is too large to be filled", id)
	}
	f, err := os.OpenFile(d.fillerPath(id), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(fillDisk(f), f.Close()); err != nil {
		return fmt.Errorf("fill the disk of %s: %w", id, err)
	}
	return nil
}

// LimitFreeSpace takes all but so many bytes of a small disk, permanently. Fill and Free work beside it.
func (d *Disks) LimitFreeSpace(id string, bytes uint64) error {
	left, err := d.Left(id)
	if err != nil || left <= bytes {
		return err
	}
	f, err := os.Create(d.fillerPath(id) + "-lasting")
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, zeroReader{}, int64(left-bytes))
	return errors.Join(err, f.Close())
}

type zeroReader struct{}

func (zeroReader) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// Free implements faults.Disks.
func (d *Disks) Free(id string) error {
	if err := os.Remove(d.fillerPath(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Left implements faults.Disks.
func (d *Disks) Left(id string) (uint64, error) {
	left, err := spaceLeft(d.Dir(id))
	if err != nil {
		return 0, fmt.Errorf("space left to %s: %w", id, err)
	}
	return left, nil
}

// Empty implements faults.Disks.
func (d *Disks) Empty(id string) error {
	dir := d.Dir(id)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// Swap implements faults.Disks.
func (d *Disks) Swap(a, b string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.currentDirs[a], d.currentDirs[b] = d.currentDirs[b], d.currentDirs[a]
	return nil
}

func (d *Disks) copyPath(id string) string { return d.originalDirs[id] + ".copy" }

// Copy implements faults.Disks.
func (d *Disks) Copy(id string) error {
	to := d.copyPath(id)
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return os.CopyFS(to, os.DirFS(d.Dir(id)))
}

// Restore implements faults.Disks.
func (d *Disks) Restore(id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.currentDirs[id] = d.copyPath(id)
	return nil
}

// Return implements faults.Disks.
func (d *Disks) Return(id string) error {
	d.mu.Lock()
	d.currentDirs[id] = d.originalDirs[id]
	d.mu.Unlock()
	return os.RemoveAll(d.copyPath(id))
}

// PutBack implements faults.Disks.
func (d *Disks) PutBack(id string) error {
	if err := os.RemoveAll(d.originalDirs[id]); err != nil {
		return err
	}
	return os.Rename(d.copyPath(id), d.originalDirs[id])
}

// FlipLog implements faults.Disks. It flips a bit in a record that was synced, which the records behind it prove.
func (d *Disks) FlipLog(id string, random func(n int) int) (string, error) {
	names, err := filepath.Glob(filepath.Join(d.Dir(id), "log", "*.log"))
	if err != nil {
		return "", err
	}
	slices.Sort(names)
	var last string
	var frames []frame
	for _, name := range names {
		file, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		if found := batchFrames(name, file); len(found) > 0 {
			last, frames = name, found
		}
	}
	const behind = 3 // number of frames that must follow the chosen one, which proves that it was synced
	if len(frames) <= behind {
		return "", fmt.Errorf("the log of %s: %w", id, faults.ErrNothingThere)
	}
	f := frames[random(len(frames)-behind)]
	return flipBit(last, int64(f.start+random(f.length)), random)
}

// frame is the position of a frame's body in a log file. node/store/internal/wal/frame.go describes the format.
type frame struct{ start, length int }

// batchFrames returns the bodies of the batch frames in a log file.
func batchFrames(name string, file []byte) []frame {
	const header, batch = 32, 2
	number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), ".log"), 10, 64)
	if err != nil {
		return nil
	}
	var found []frame
	for at := 0; at+header <= len(file); {
		h := file[at:]
		length := int(binary.LittleEndian.Uint32(h[20:]))
		if h[4] != 1 || binary.LittleEndian.Uint64(h[8:]) != number || binary.LittleEndian.Uint32(h[16:]) != uint32(at) || at+header+length > len(file) {
			break
		}
		if h[5] == batch && length > 0 {
			found = append(found, frame{at + header, length})
		}
		at += header + length
	}
	return found
}

// FlipTable implements faults.Disks. It flips a bit in the first half of the largest table, among keys and values.
func (d *Disks) FlipTable(id string, random func(n int) int) (string, error) {
	names, err := filepath.Glob(filepath.Join(d.Dir(id), "data", "*.sst"))
	if err != nil {
		return "", err
	}
	var largest string
	var size int64
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil {
			return "", err
		}
		if info.Size() > size {
			largest, size = name, info.Size()
		}
	}
	if size < 2 {
		return "", fmt.Errorf("the tables of %s: %w", id, faults.ErrNothingThere)
	}
	return flipBit(largest, int64(random(int(size/2))), random)
}

func flipBit(name string, offset int64, random func(n int) int) (string, error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	var b [1]byte
	bit := random(8)
	_, err = f.ReadAt(b[:], offset)
	if err == nil {
		b[0] ^= 1 << bit
		_, err = f.WriteAt(b[:], offset)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("flip a bit: %w", err)
	}
	return fmt.Sprintf("%s, byte %d, bit %d", name, offset, bit), nil
}
