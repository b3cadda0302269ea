// Package faultfs injects disk faults into a running process. Only builds with the tag "faults" contain it, and the
// store uses it only if KRING_FAULTS names a directory. Package faultdir describes the files in that directory, each of
// which is a fault. The operations are open, create, read, write, sync, rename, remove and list.
//
// No fault changes the disk. An operation that fails does nothing, and a flipped bit is only in the bytes that a read
// returns.
package faultfs

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/faultdir"
)

// Wrap returns fs with the faults in dir, which is a directory of the operating system's file system.
func Wrap(fs vfs.FS, dir string) vfs.FS { return &faultFS{FS: fs, dir: faultdir.Dir(dir)} }

type faultFS struct {
	vfs.FS
	dir faultdir.Dir
}

// Unwrap returns the wrapped file system to Pebble.
func (f *faultFS) Unwrap() vfs.FS { return f.FS }

func (f *faultFS) beforeSync(path string) error {
	f.dir.Hang("sync", path)
	return f.dir.Fail("sync", path)
}

func (f *faultFS) wrap(path string, file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultFile{File: file, fs: f, path: path}, nil
}

func (f *faultFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.dir.Fail("create", name); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name, c)
	return f.wrap(name, file, err)
}

func (f *faultFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if err := f.dir.Fail("open", name); err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name, o...)
	return f.wrap(name, file, err)
}

func (f *faultFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if err := f.dir.Fail("open", name); err != nil {
		return nil, err
	}
	file, err := f.FS.OpenReadWrite(name, c, o...)
	return f.wrap(name, file, err)
}

func (f *faultFS) OpenDir(name string) (vfs.File, error) {
	if err := f.dir.Fail("open", name); err != nil {
		return nil, err
	}
	file, err := f.FS.OpenDir(name)
	return f.wrap(name, file, err)
}

func (f *faultFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.dir.Fail("rename", from); err != nil {
		return nil, err
	}
	file, err := f.FS.ReuseForWrite(from, to, c)
	return f.wrap(to, file, err)
}

func (f *faultFS) Rename(from, to string) error {
	if err := f.dir.Fail("rename", from); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

func (f *faultFS) Link(from, to string) error {
	if err := f.dir.Fail("create", to); err != nil {
		return err
	}
	return f.FS.Link(from, to)
}

func (f *faultFS) Remove(name string) error {
	if err := f.dir.Fail("remove", name); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f *faultFS) RemoveAll(name string) error {
	if err := f.dir.Fail("remove", name); err != nil {
		return err
	}
	return f.FS.RemoveAll(name)
}

func (f *faultFS) List(dir string) ([]string, error) {
	if err := f.dir.Fail("list", dir); err != nil {
		return nil, err
	}
	return f.FS.List(dir)
}

// faultFile keeps the path under which it was opened. So the faults of a recycled log segment depend on its first name.
type faultFile struct {
	vfs.File
	fs   *faultFS
	path string
}

// Fd hides the file descriptor. Otherwise Pebble would use it to sync the file, and bypass the faults.
func (*faultFile) Fd() uintptr { return vfs.InvalidFd }

func (f *faultFile) Write(p []byte) (int, error) {
	if err := f.fs.dir.Fail("write", f.path); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f *faultFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.fs.dir.Fail("write", f.path); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, offset)
}

func (f *faultFile) Sync() error {
	if err := f.fs.beforeSync(f.path); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *faultFile) SyncData() error {
	if err := f.fs.beforeSync(f.path); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *faultFile) SyncTo(length int64) (bool, error) {
	if err := f.fs.beforeSync(f.path); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *faultFile) Read(p []byte) (int, error) {
	if err := f.fs.dir.Fail("read", f.path); err != nil {
		return 0, err
	}
	n, err := f.File.Read(p)
	f.maybeFlipBit(p[:max(0, n)])
	return n, err
}

func (f *faultFile) ReadAt(p []byte, offset int64) (int, error) {
	if err := f.fs.dir.Fail("read", f.path); err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(p, offset)
	f.maybeFlipBit(p[:max(0, n)])
	return n, err
}

func (f *faultFile) maybeFlipBit(p []byte) {
	if len(p) > 0 && f.fs.dir.Has(faultdir.ReadFlip, f.path) {
		p[len(p)/2] ^= 1
	}
}
