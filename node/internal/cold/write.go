package cold

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// logFile is a file whose syncs never wait in the queue. They take a slot, which leaves fewer to other operations.
type logFile struct {
	*file
	unsyncedBytes atomic.Int64
}

func (f *logFile) WriteAt(b []byte, offset int64) (int, error) {
	f.unsyncedBytes.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}

func (f *logFile) SyncData() error {
	q, o := &f.fs.disk.queue, &operation{class: classLog, write: true, bytes: int(f.unsyncedBytes.Swap(0))}
	q.acquire(o)
	began := time.Now()
	defer func() { q.release(o, time.Since(began)) }()
	return f.File.SyncData()
}

// writeBackFile passes its data from the page cache to the device in pieces, as the queue admits them. Otherwise the final
// sync would put the whole file ahead of the log's syncs. Only one goroutine at a time may use it.
type writeBackFile struct {
	vfs.File
	fs                           *observedFS
	workKind                     WorkKind
	writtenBytes, submittedBytes int64
	writeBacks                   sync.WaitGroup
	failure                      atomic.Pointer[error] // Linux reports a failed write only once, so every later sync returns it
}

func (f *writeBackFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.writtenBytes += int64(n)
	for err == nil && f.writtenBytes-f.submittedBytes >= PieceBytes {
		f.startWriteBack(PieceBytes)
	}
	return n, err
}

// recordFailure keeps the first error of a call that passes data to the device.
func (f *writeBackFile) recordFailure(err error) {
	if err != nil {
		f.failure.CompareAndSwap(nil, new(err))
	}
}

func (f *writeBackFile) firstFailure() error {
	if failure := f.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// startWriteBack returns when the device has room for the next bytes. The writer prepares further ones while these are written.
func (f *writeBackFile) startWriteBack(bytes int64) {
	q, from := &f.fs.disk.queue, f.submittedBytes
	o := &operation{class: classBackground, workKind: f.workKind, write: true, bytes: int(bytes)}
	f.submittedBytes += bytes
	q.acquire(o)
	finish := func(took time.Duration, err error) {
		f.recordFailure(err)
		q.release(o, took)
	}
	if f.fs.usesSyscalls {
		f.writeBacks.Go(func() { finish(writeBack(f.Fd(), from, bytes)) })
		return
	}
	began := time.Now()
	_, err := f.File.SyncTo(f.submittedBytes)
	finish(time.Since(began), err)
}

// StartWriteBack passes all that was written to f to the device, without waiting for it. If several files begin so,
// their syncs share one commit of the file system's journal.
func StartWriteBack(f vfs.File) {
	if w, ok := f.(*writeBackFile); ok && w.writtenBytes > w.submittedBytes {
		w.startWriteBack(w.writtenBytes - w.submittedBytes)
	}
}

// sync does not queue a short rest, such as a record of the MANIFEST, because its writer may hold a lock.
func (f *writeBackFile) sync(sync func() error) error {
	if rest := f.writtenBytes - f.submittedBytes; rest >= readaheadWindowBytes {
		f.startWriteBack(rest)
	}
	f.submittedBytes = f.writtenBytes
	return f.afterWriteBacks(sync)
}

func (f *writeBackFile) afterWriteBacks(call func() error) error {
	f.writeBacks.Wait()
	f.recordFailure(call())
	return f.firstFailure()
}

func (f *writeBackFile) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	f.recordFailure(err)
	if fullSync {
		f.writeBacks.Wait() // a piece in progress may have consumed the error of that sync
	}
	return fullSync, f.firstFailure()
}

func (f *writeBackFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *writeBackFile) SyncData() error { return f.sync(f.File.SyncData) }
func (f *writeBackFile) Close() error    { return f.afterWriteBacks(f.File.Close) }
