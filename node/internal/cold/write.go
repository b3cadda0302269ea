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
	unsynced atomic.Int64
}

func (f *logFile) WriteAt(b []byte, offset int64) (int, error) {
	f.unsynced.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}

func (f *logFile) SyncData() error {
	q, o := &f.fs.disk.queue, &operation{class: ofLog, write: true, bytes: int(f.unsynced.Swap(0))}
	q.enter(o)
	began := time.Now()
	defer func() { q.leave(o, time.Since(began)) }()
	return f.File.SyncData()
}

// newFile passes its data from the page cache to the device in pieces, as the queue admits them. Otherwise the final
// sync would put the whole file ahead of the log's syncs. Only one goroutine at a time may use it.
type newFile struct {
	vfs.File
	fs            *observedFS
	work          Work
	written, sent int64
	sending       sync.WaitGroup
	failure       atomic.Pointer[error] // Linux reports a failed write only once, so every later sync returns it
}

func (f *newFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.written += int64(n)
	for err == nil && f.written-f.sent >= PieceBytes {
		f.send(PieceBytes)
	}
	return n, err
}

// recordFailure keeps the first error of a call that passes data to the device.
func (f *newFile) recordFailure(err error) {
	if err != nil {
		f.failure.CompareAndSwap(nil, new(err))
	}
}

func (f *newFile) firstFailure() error {
	if failure := f.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// send returns when the device has room for the next bytes. The writer prepares further ones while these are written.
func (f *newFile) send(bytes int64) {
	q, from := &f.fs.disk.queue, f.sent
	o := &operation{class: ofBackground, work: f.work, write: true, bytes: int(bytes)}
	f.sent += bytes
	q.enter(o)
	finish := func(took time.Duration, err error) {
		f.recordFailure(err)
		q.leave(o, took)
	}
	if f.fs.native {
		f.sending.Go(func() { finish(writeBack(f.Fd(), from, bytes)) })
		return
	}
	began := time.Now()
	_, err := f.File.SyncTo(f.sent)
	finish(time.Since(began), err)
}

// sync does not queue a short rest, such as a record of the MANIFEST, because its writer may hold a lock.
func (f *newFile) sync(sync func() error) error {
	if rest := f.written - f.sent; rest >= windowBytes {
		f.send(rest)
	}
	f.sent = f.written
	return f.afterSending(sync)
}

func (f *newFile) afterSending(call func() error) error {
	f.sending.Wait()
	f.recordFailure(call())
	return f.firstFailure()
}

func (f *newFile) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	f.recordFailure(err)
	if fullSync {
		f.sending.Wait() // a piece in progress may have consumed the error of that sync
	}
	return fullSync, f.firstFailure()
}

func (f *newFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *newFile) SyncData() error { return f.sync(f.File.SyncData) }
func (f *newFile) Close() error    { return f.afterSending(f.File.Close) }
