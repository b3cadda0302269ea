package diskio

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ReportWriteErrors returns a file system that passes each failed write or sync to report, and then returns the error
// to its caller. So the error has its effect even if the caller can do without the file, or tries again. A lack of
// space is left to the caller. Unwrap returns fs.
func ReportWriteErrors(fs vfs.FS, report func(error)) vfs.FS {
	return &reportingFS{FS: fs, report: report}
}

type reportingFS struct {
	vfs.FS
	report func(error)
}

func (fs *reportingFS) Unwrap() vfs.FS { return fs.FS }

func (fs *reportingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return fs.wrap(name, f, err)
}

func (fs *reportingFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return fs.wrap(name, f, err)
}

func (fs *reportingFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	return fs.wrap(name, f, err)
}

func (fs *reportingFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &reportingFile{File: f, name: name, report: fs.report}, nil
}

type reportingFile struct {
	vfs.File
	name   string
	report func(error)
}

func (f *reportingFile) reportIfFailed(err error) error {
	if err != nil && !IsNoSpace(err) {
		f.report(fmt.Errorf("store: write %s: %w", f.name, err))
	}
	return err
}

func (f *reportingFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	return n, f.reportIfFailed(err)
}

func (f *reportingFile) WriteAt(b []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(b, offset)
	return n, f.reportIfFailed(err)
}

func (f *reportingFile) SyncTo(length int64) (bool, error) {
	fullSync, err := f.File.SyncTo(length)
	return fullSync, f.reportIfFailed(err)
}

func (f *reportingFile) Sync() error     { return f.reportIfFailed(f.File.Sync()) }
func (f *reportingFile) SyncData() error { return f.reportIfFailed(f.File.SyncData()) }
func (f *reportingFile) Close() error    { return f.reportIfFailed(f.File.Close()) }
