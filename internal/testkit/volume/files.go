package volume

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files puts a file system on v. Each read of a read-only file reaches the volume, and a write does at the next sync.
func (v *Volume) Files(fs vfs.FS) vfs.FS { return files{fs, v} }

type files struct {
	vfs.FS
	volume *Volume
}

func (fs files) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return readFile{f, fs.volume}, nil
}

func (fs files) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.written(fs.FS.Create(name, c))
}

func (fs files) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.written(fs.FS.OpenReadWrite(name, c, options...))
}

func (fs files) written(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &writtenFile{File: f, volume: fs.volume}, nil
}

type readFile struct {
	vfs.File
	volume *Volume
}

func (f readFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.volume.Read(n)
	return n, err
}

type writtenFile struct {
	vfs.File
	volume        *Volume
	written, sent atomic.Int64
}

func (f *writtenFile) Write(b []byte) (int, error) {
	f.written.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f *writtenFile) WriteAt(b []byte, offset int64) (int, error) {
	f.written.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}

func (f *writtenFile) send(length int64) {
	if bytes := length - f.sent.Load(); bytes > 0 {
		f.sent.Store(length)
		f.volume.Write(int(bytes))
	}
}

func (f *writtenFile) Sync() error {
	f.send(f.written.Load())
	return f.File.Sync()
}

func (f *writtenFile) SyncData() error {
	f.send(f.written.Load())
	return f.File.SyncData()
}

func (f *writtenFile) SyncTo(length int64) (bool, error) {
	f.send(length)
	return f.File.SyncTo(length)
}
