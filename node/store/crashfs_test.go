package store_test

import (
	"os"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// crashFS calls cut before each operation that changes the disk, in the middle of a WriteAt, and after a sync. These
// are the moments at which a power cut makes a difference. Only one call of cut runs at a time, but other operations
// can run during it.
type crashFS struct {
	vfs.FS
	mu  sync.Mutex
	cut func()
}

func (f *crashFS) before() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cut != nil {
		f.cut()
	}
}

func (f *crashFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &crashFile{File: file, fs: f}, nil
}

// journal makes a change to Pebble's directory durable at once. Pebble relies on names that reach the disk in the order
// in which they were changed, as on journaling file systems. The file system in memory can lose any of them. The
// store's own directories get no such help.
func (f *crashFS) journal(name string, err error) error {
	if err != nil || !strings.Contains(name, "/data/") || strings.Contains(name, "/values/") {
		return err
	}
	d, err := f.FS.OpenDir(f.FS.PathDir(name))
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		return err
	}
	return d.Close()
}

func (f *crashFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f.before()
	file, err := f.wrap(f.FS.Create(name, c))
	return file, f.journal(name, err)
}

func (f *crashFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.wrap(f.FS.OpenReadWrite(name, c, o...))
}

func (f *crashFS) OpenDir(name string) (vfs.File, error) { return f.wrap(f.FS.OpenDir(name)) }

func (f *crashFS) ReuseForWrite(o, n string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f.before()
	file, err := f.wrap(f.FS.ReuseForWrite(o, n, c))
	return file, f.journal(n, err)
}

func (f *crashFS) Remove(name string) error {
	f.before()
	return f.journal(name, f.FS.Remove(name))
}

func (f *crashFS) RemoveAll(name string) error {
	f.before()
	return f.FS.RemoveAll(name)
}

func (f *crashFS) Rename(o, n string) error {
	f.before()
	return f.journal(n, f.FS.Rename(o, n))
}

// Link keeps cuts out while it runs. The Link of vfs.MemFS takes a read lock twice, and deadlocks if a clone begins between.
func (f *crashFS) Link(o, n string) error {
	f.before()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.journal(n, f.FS.Link(o, n))
}

func (f *crashFS) MkdirAll(dir string, perm os.FileMode) error {
	f.before()
	return f.FS.MkdirAll(dir, perm)
}

type crashFile struct {
	vfs.File
	fs *crashFS
}

func (f *crashFile) Write(p []byte) (int, error) {
	f.fs.before()
	return f.File.Write(p)
}

// WriteAt also calls cut in the middle, because a power cut can leave a part of a write on the disk.
func (f *crashFile) WriteAt(p []byte, offset int64) (int, error) {
	f.fs.before()
	half := len(p) / 2
	n, err := f.File.WriteAt(p[:half], offset)
	if err != nil {
		return n, err
	}
	f.fs.before()
	m, err := f.File.WriteAt(p[half:], offset+int64(half))
	return n + m, err
}

func (f *crashFile) Sync() error {
	f.fs.before()
	err := f.File.Sync()
	f.fs.before()
	return err
}

func (f *crashFile) SyncData() error {
	f.fs.before()
	err := f.File.SyncData()
	f.fs.before()
	return err
}

// roomyFS reports much free space. Without that, the store would not recycle value files.
type roomyFS struct{ vfs.FS }

func (roomyFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}
