package store

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/ring"
)

// categoryLog and categoryData are the labels of disk writes in statistics.
const (
	categoryLog  vfs.DiskWriteCategory = "kring-log"
	categoryData vfs.DiskWriteCategory = "kring-data"
)

const (
	// frameTargetBytes is the size at which a waiting frame is closed and the next one begun. It limits what one
	// checksum covers and how much memory a reused buffer takes.
	frameTargetBytes = 1 << 20
	// frameFirstBytes is the first size of a buffer. If that is not enough, it grows to frameTargetBytes in one step.
	frameFirstBytes = 64 << 10
)

// location is where an entry's bytes are in the log: an address (see segment.first) and a length, in 12 bytes.
type location struct{ high, low, bytes uint32 }

func (l location) address() uint64 { return uint64(l.high)<<32 | uint64(l.low) }

func newLocation(address uint64, bytes int) location {
	return location{high: uint32(address >> 32), low: uint32(address), bytes: uint32(bytes)}
}

// log is the node-wide log. It knows records only as bytes at addresses; disk knows what they mean.
//
// The path of a record:
//
//  1. add encodes it into the last waiting frame and returns its address. From now on, reads find it in memory.
//  2. The log goroutine takes all waiting frames, seals them, writes each in its place and syncs once.
//  3. It reports the position of the last record and drops the frames. From now on, reads go to the file.
//
// A full segment is sealed. A second goroutine has prepared the next one, so the log goroutine need not create a file.
// Every frame of a segment is synced before the first frame of the next segment is written.
type log struct {
	files     segmentFiles
	salt      uint32
	onSynced  func(Position, error)
	onFail    func(error)              // called once, before onSynced(0, err)
	onFile    func()                   // called after a file was created
	hasValues func(number uint64) bool // asked for each file that a start finds: do pointers refer to it?
	onValues  func(*segment) error     // takes over a dropped segment that holds values
	latency   latencies
	damaged   atomic.Uint64 // number of the newest segment that was found damaged (repair_log.go); 0: none

	wake     chan struct{} // capacity 1: frames wait, or the log has failed or is closing
	want     chan struct{} // capacity 1: prepare should make a segment ready
	ready    chan *segment // capacity 1: the segment that prepare has made ready
	failed   chan struct{} // closed by fail
	stop     chan struct{} // closed when the log goroutine has ended, which ends prepare
	done     sync.WaitGroup
	failOnce sync.Once

	mu         sync.Mutex
	syncing    sync.Cond // broadcast when durable rises or err is set
	err        error
	closing    bool
	waiting    []*frame  // the last one receives records
	writing    []*frame  // taken by the log goroutine and not yet known to be durable
	free       sync.Pool // of *frame
	end        uint64    // address of the next byte
	durable    uint64    // everything below this address is durable
	appended   Position
	synced     Position
	syncs      uint64
	unsynced   uint64     // bytes in waiting and writing
	segments   []*segment // oldest first; the last is being written
	bytes      int64      // total size of segments
	recentFrom uint64     // segments with lower numbers are the past (history.go)
	keepsPast  bool       // replay keeps the past
	spare      []*segment // files to recycle
	number     uint64     // highest number of a segment or a value file

	// Only the log goroutine uses these.
	offset     int64 // in the last segment: where the next frame goes
	syncedTo   int64 // in the last segment: how far it is synced
	askedReady bool
	traffic    traffic
}

// frame is a batch of records to be written to disk.
type frame struct {
	buf     []byte // space for the header, then records
	address uint64 // of buf[0]
	records uint32
	last    Position
}

// add appends a record and returns the location of its payload. mu must be held.
func (l *log) add(r *entry.Record, generation uint32) location {
	need := maxRecordHeaderBytes + len(r.Payload)
	var f *frame
	if n := len(l.waiting); n > 0 && len(l.waiting[n-1].buf)+need <= frameTargetBytes {
		f = l.waiting[n-1]
	} else {
		f = l.newFrame()
		l.waiting = append(l.waiting, f)
	}
	before := len(f.buf)
	if before+need > cap(f.buf) {
		f.buf = slices.Grow(f.buf, max(need, frameTargetBytes-before))
	}
	var payload int
	f.buf, payload = appendRecord(f.buf, r, generation)
	f.records++
	if r.Kind != recordMoved { // positions count what callers appended
		l.appended++
	}
	f.last = l.appended
	l.end += uint64(len(f.buf) - before)
	l.unsynced += uint64(len(f.buf) - before)
	return newLocation(f.address+uint64(payload), len(r.Payload))
}

func (l *log) newFrame() *frame {
	f, ok := l.free.Get().(*frame)
	if !ok {
		f = &frame{buf: make([]byte, 0, frameFirstBytes)}
	}
	*f = frame{buf: f.buf[:frameHeaderBytes], address: l.end}
	l.end += frameHeaderBytes
	return f
}

// signal wakes the log goroutine.
func (l *log) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// start starts the two goroutines. The last segment must be open, with its start frame synced.
func (l *log) start() {
	l.done.Add(2)
	go l.run()
	go l.prepare()
}

// run is the log goroutine.
func (l *log) run() {
	defer l.done.Done()
	defer close(l.stop)
	marking, due := time.NewTimer(time.Hour), false // due: the timer runs
	marking.Stop()
	defer marking.Stop()
	for closing := false; !closing; {
		var err error
		select {
		case <-l.wake:
			if closing, err = l.writeWaiting(); closing && err == nil {
				err = l.mark(true)
			} else if !due {
				due = true
				marking.Reset(markAfter)
			}
		case <-marking.C:
			due = false
			err = l.mark(false)
		}
		if err != nil {
			l.fail(err)
			l.onSynced(0, l.failure())
			return
		}
	}
}

// writeWaiting writes and syncs until no frame waits.
func (l *log) writeWaiting() (closing bool, err error) {
	for {
		// Goroutines that are about to append join this batch, which saves them a sync of their own.
		runtime.Gosched()
		frames, closing, err := l.take()
		if err != nil || len(frames) == 0 {
			return closing, err
		}
		if err := l.write(frames); err != nil {
			return false, err
		}
		if position, news := l.finish(frames); news {
			l.onSynced(position, nil)
		}
	}
}

// take moves the waiting frames to writing.
func (l *log) take() (frames []*frame, closing bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.closing, l.err
	}
	l.waiting, l.writing = l.writing[:0], l.waiting
	return l.writing, l.closing, nil
}

// write writes frames to the log and syncs it.
func (l *log) write(frames []*frame) error {
	for _, f := range frames {
		seg := l.current()
		if l.offset+int64(len(f.buf)) > seg.size || l.isDamaged(seg) {
			if err := l.sync(seg); err != nil {
				return err
			}
			var err error
			if seg, err = l.rotate(seg, f); err != nil {
				return err
			}
		}
		h := frameHeader{
			kind: frameBatch, segment: seg.number, offset: uint32(l.offset), synced: uint32(l.syncedTo), records: f.records,
		}
		h.seal(f.buf, l.salt)
		if _, err := seg.file.WriteAt(f.buf, l.offset); err != nil {
			return fmt.Errorf("store: write %s at %d: %w", seg.name, l.offset, err)
		}
		l.offset += int64(len(f.buf))
		l.traffic.bytes, l.traffic.records = l.traffic.bytes+len(f.buf), l.traffic.records+int(f.records)
		if l.offset > seg.size/4 {
			l.askReady()
		}
	}
	return l.sync(l.current())
}

func (l *log) sync(seg *segment) error {
	if l.syncedTo == l.offset {
		return nil
	}
	begun := time.Now()
	if err := seg.file.SyncData(); err != nil {
		return fmt.Errorf("store: sync %s: %w", seg.name, err)
	}
	l.latency.add(time.Since(begun))
	l.traffic.syncs++
	l.syncedTo = l.offset
	return nil
}

// finish marks frames as durable. It returns the position to report; news is false if it was reported before.
func (l *log) finish(frames []*frame) (_ Position, news bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.synced
	for i, f := range frames {
		l.synced = f.last
		l.durable = f.address + uint64(len(f.buf))
		l.unsynced -= uint64(len(f.buf) - frameHeaderBytes)
		if cap(f.buf) <= 2*frameTargetBytes {
			l.free.Put(f)
		}
		frames[i] = nil
	}
	l.writing = l.writing[:0]
	l.syncs++
	l.syncing.Broadcast()
	return l.synced, l.synced != before
}

// markAfter is the delay until the last frame is marked. The next frame has the same effect, and under load it comes
// soon.
const markAfter = 100 * time.Millisecond

// mark writes a frame which says that the last frame was synced. So New can tell damage to the last frame from a torn
// tail. The mark itself is synced only when the log closes: if it is lost, nothing else is.
func (l *log) mark(closing bool) error {
	seg := l.current()
	if l.offset+frameHeaderBytes > seg.size {
		return nil // no room; the start frame of the next segment will say the same
	}
	var b [frameHeaderBytes]byte
	h := frameHeader{kind: frameMark, segment: seg.number, offset: uint32(l.offset), synced: uint32(l.syncedTo)}
	h.seal(b[:], l.salt)
	if _, err := seg.file.WriteAt(b[:], l.offset); err != nil {
		return fmt.Errorf("store: write %s at %d: %w", seg.name, l.offset, err)
	}
	if closing {
		if err := seg.file.SyncData(); err != nil {
			return fmt.Errorf("store: sync %s: %w", seg.name, err)
		}
	}
	return nil
}

func (l *log) current() *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.segments[len(l.segments)-1]
}

// rotate seals seg, which must be synced, and opens the next segment, which will begin with f.
func (l *log) rotate(seg *segment, f *frame) (*segment, error) {
	next, err := l.nextSegment(startFrameBytes + int64(len(f.buf)))
	if err != nil {
		return nil, err
	}
	if _, err := next.file.WriteAt(sealStart(next.number, seg.number, l.offset, l.salt), 0); err != nil {
		return nil, fmt.Errorf("store: write %s: %w", next.name, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.length, seg.end, seg.sealed = l.offset, f.address, time.Now()
	next.first = f.address
	l.segments = append(l.segments, next)
	l.bytes += next.size
	l.offset, l.syncedTo = startFrameBytes, 0
	return next, nil
}

// fail stops the log permanently. Only the first error counts.
func (l *log) fail(err error) {
	l.failOnce.Do(func() {
		l.mu.Lock()
		l.err = &stoppedError{cause: err}
		l.waiting = nil
		l.syncing.Broadcast()
		l.mu.Unlock()
		close(l.failed)
		l.onFail(err)
		l.signal()
	})
}

// stoppedError is the ErrClosed of a store that has stopped permanently, with the cause.
type stoppedError struct{ cause error }

func (e *stoppedError) Error() string   { return fmt.Sprintf("%v: stopped by: %v", ErrClosed, e.cause) }
func (e *stoppedError) Unwrap() []error { return []error{ErrClosed, e.cause} }

func (l *log) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// waitDurable returns when everything below address is durable or the log has failed.
func (l *log) waitDurable(address uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.durable < address && l.err == nil {
		l.syncing.Wait()
	}
	return l.err
}

// close writes and syncs the waiting frames, ends the goroutines and closes the files.
func (l *log) close() error {
	l.files.waited.Add(1)
	l.mu.Lock()
	l.closing = true
	l.mu.Unlock()
	l.signal()
	l.done.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.err
	if err == nil {
		l.err = ErrClosed
	}
	open := append(l.segments, l.spare...)
	select {
	case seg := <-l.ready:
		open = append(open, seg)
	default:
	}
	for _, seg := range open {
		if cerr := seg.file.Close(); cerr != nil && err == nil {
			err = cerr
		}
	}
	return err
}

func newLog(fs vfs.FS, dir string, segmentBytes int64, id ring.StoreID) *log {
	l := &log{
		files:  segmentFiles{fs: fs, dir: dir, bytes: segmentBytes},
		salt:   frameSalt(id),
		wake:   make(chan struct{}, 1),
		want:   make(chan struct{}, 1),
		ready:  make(chan *segment, 1),
		failed: make(chan struct{}),
		stop:   make(chan struct{}),
	}
	l.syncing.L = &l.mu
	return l
}
