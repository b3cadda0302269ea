// Package wal is a node's write-ahead log: one sequence of segment files for the records of all partitions. The log knows
// records only as bytes at addresses. Package store knows what they mean, and decides which segments to keep.
//
// The path of a record:
//
//  1. Batch.Add encodes it into the last waiting frame and returns its address. From now on, reads find it in memory.
//  2. The log goroutine takes all waiting frames, seals them, writes each in its place and syncs once.
//  3. It reports the position of the last record and drops the frames. From now on, reads go to the file.
//
// A full segment is sealed. A second goroutine has prepared the next one, so the log goroutine need not create a file.
// Every frame of a segment is synced before the first frame of the next segment is written.
package wal

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

const (
	// frameTargetBytes is the size at which a waiting frame is closed and the next one begun. It limits what one
	// checksum covers and how much memory a reused buffer takes.
	frameTargetBytes = 1 << 20
	// frameInitialBytes is the first size of a buffer. If that is not enough, it grows to frameTargetBytes in one step.
	frameInitialBytes = 64 << 10
)

// Category labels the log's writes in statistics.
const Category = cold.LogCategory

// RecordRelocated is a copy of an earlier entry, so that the segment with the original can be dropped. It has no position.
const RecordRelocated entry.RecordKind = 128

// Location is where a record's payload is in the log: an address (see segment.firstAddress) and a length, in 12 bytes.
type Location struct{ high, low, bytes uint32 }

func (l Location) Address() uint64 { return uint64(l.high)<<32 | uint64(l.low) }
func (l Location) Bytes() int      { return int(l.bytes) }

func newLocation(address uint64, bytes int) Location {
	return Location{high: uint32(address >> 32), low: uint32(address), bytes: uint32(bytes)}
}

// Config configures a log. The log holds no lock while it calls the functions.
type Config struct {
	FS           vfs.FS
	Dir          string
	SegmentBytes int64
	Store        ring.StoreID // salts the checksums
	Pacer        *pacer.Pacer // paces the creation of files
	Disk         *cold.Disk   // runs the reads of Load, and prioritizes new files
	KeepHistory  bool         // Replay keeps the segments before the first needed one (retain.go)

	// OnSynced reports that all records up to a position are durable, or that the log has stopped. Positions count the records
	// since New, from 1.
	OnSynced       func(position uint64, err error)
	OnFail         func(error)                           // called once, before OnSynced(0, err)
	OnFileCreated  func()                                // called after a file was created
	OnDamage       func()                                // called after a segment was found damaged
	HasValues      func(number uint64) bool              // asked for each file that Replay finds: do pointers refer to it?
	AdoptValueFile func(number uint64, size int64) error // takes over the closed file of a dropped segment that holds values
}

// Log is the log. Call Replay unless the directory is new, then OpenSegment, then Start. After that, all other methods are
// safe for concurrent use. Only Batch holds the log's lock beyond a call.
type Log struct {
	config             Config
	files              segmentFiles
	salt               uint32
	syncLatencies      latencies
	lastDamagedSegment atomic.Uint64 // number of the newest segment that was found damaged (damage.go); 0: none

	wake          chan struct{} // capacity 1: frames wait, or the log has failed or is closing
	segmentWanted chan struct{} // capacity 1: prepareLoop should make a segment ready
	segmentReady  chan *segment // capacity 1: the segment that prepareLoop has made ready
	failed        chan struct{} // closed by Fail
	stop          chan struct{} // closed when the log goroutine has ended, which ends prepareLoop
	done          sync.WaitGroup
	failOnce      sync.Once

	mu                 sync.Mutex
	durableCond        sync.Cond // broadcast when durableAddress rises or err is set
	err                error
	closing            bool
	pendingFrames      []*frame  // the last one receives records
	inflightFrames     []*frame  // taken by the log goroutine and not yet known to be durable
	framePool          sync.Pool // holds *frame
	endAddress         uint64    // address of the next byte
	durableAddress     uint64    // everything below this address is durable
	appendedPosition   uint64
	syncedPosition     uint64
	syncs              uint64
	unsyncedBytes      uint64     // bytes in pendingFrames and inflightFrames
	segments           []*segment // oldest first; the last is being written
	bytes              int64      // total size of segments
	firstRecentSegment uint64     // segments with lower numbers are the history (retain.go)
	spareSegments      []*segment // files to recycle
	lastFileNumber     uint64     // highest number of a segment or a value file

	// Only the log goroutine uses these.
	offset           int64 // the offset of the next frame in the last segment
	syncedOffset     int64 // the last segment is synced up to here
	segmentRequested bool
	writeStats       writeStats
}

// frame is a batch of records to be written to disk.
type frame struct {
	buf          []byte // space for the header, then records
	address      uint64 // address of buf[0]
	recordCount  uint32
	lastPosition uint64
}

// New returns a log that has opened no file yet.
func New(c Config) *Log {
	l := &Log{
		config:        c,
		files:         segmentFiles{fs: c.FS, dir: c.Dir, segmentBytes: c.SegmentBytes, pacer: c.Pacer},
		salt:          frameSalt(c.Store),
		wake:          make(chan struct{}, 1),
		segmentWanted: make(chan struct{}, 1),
		segmentReady:  make(chan *segment, 1),
		failed:        make(chan struct{}),
		stop:          make(chan struct{}),
	}
	l.durableCond.L = &l.mu
	return l
}

// Batch appends records while it holds the log's lock. Until End, its user must take no lock and call no method of the log.
type Batch struct{ log *Log }

// Begin begins a batch. The caller must call End, and then Wake.
func (l *Log) Begin() Batch {
	l.mu.Lock()
	return Batch{l}
}

func (b Batch) End() { b.log.mu.Unlock() }

// Position returns the position of the last record. open is false if the log has stopped or is closing.
func (b Batch) Position() (position uint64, open bool) {
	return b.log.appendedPosition, b.log.err == nil && !b.log.closing
}

// Add appends a record and returns the location of its payload.
func (b Batch) Add(r *entry.Record, generation uint32) Location {
	l := b.log
	need := maxRecordHeaderBytes + len(r.Payload)
	var f *frame
	if n := len(l.pendingFrames); n > 0 && !knob.Exceeds("wal.frame", len(l.pendingFrames[n-1].buf)+need, frameTargetBytes) {
		f = l.pendingFrames[n-1]
	} else {
		f = l.newFrame()
		l.pendingFrames = append(l.pendingFrames, f)
	}
	before := len(f.buf)
	if before+need+pageBytes > cap(f.buf) { // leave room for the usual padding
		f.buf = slices.Grow(f.buf, max(need, frameTargetBytes-before)+pageBytes)
	}
	var payload int
	f.buf, payload = appendRecord(f.buf, r, generation)
	f.recordCount++
	if r.Kind != RecordRelocated { // positions count what callers appended
		l.appendedPosition++
	}
	f.lastPosition = l.appendedPosition
	l.endAddress += uint64(len(f.buf) - before)
	l.unsyncedBytes += uint64(len(f.buf) - before)
	return newLocation(f.address+uint64(payload), len(r.Payload))
}

func (l *Log) newFrame() *frame {
	f, ok := l.framePool.Get().(*frame)
	if !ok {
		f = &frame{buf: make([]byte, 0, frameInitialBytes)}
	}
	*f = frame{buf: f.buf[:frameHeaderBytes], address: l.endAddress}
	l.endAddress += frameHeaderBytes
	return f
}

// Wake wakes the log goroutine.
func (l *Log) Wake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Start starts the two goroutines. The last segment must be open, with its start frame synced.
func (l *Log) Start() {
	l.done.Add(2)
	go l.run()
	go l.prepareLoop()
}

// run is the log goroutine.
func (l *Log) run() {
	defer l.done.Done()
	defer close(l.stop)
	marking, due := time.NewTimer(time.Hour), false // due: the timer runs
	marking.Stop()
	defer marking.Stop()
	for closing := false; !closing; {
		var err error
		select {
		case <-l.wake:
			if closing, err = l.writePending(); closing && err == nil {
				err = l.writeSyncMarker(true)
			} else if !due {
				due = true
				marking.Reset(syncMarkerDelay)
			}
		case <-marking.C:
			due = false
			err = l.writeSyncMarker(false)
		}
		if err != nil {
			l.Fail(err)
			l.config.OnSynced(0, l.Err())
			return
		}
	}
}

// writePending writes and syncs until no frame waits.
func (l *Log) writePending() (closing bool, err error) {
	for {
		// Goroutines that are about to append join this batch, which saves them a sync of their own.
		runtime.Gosched()
		frames, closing, err := l.takePendingFrames()
		if err != nil || len(frames) == 0 {
			return closing, err
		}
		if err := l.write(frames); err != nil {
			return false, err
		}
		if position, news := l.markDurable(frames); news {
			l.config.OnSynced(position, nil)
		}
	}
}

// takePendingFrames moves pendingFrames to inflightFrames.
func (l *Log) takePendingFrames() (frames []*frame, closing bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.closing, l.err
	}
	l.pendingFrames, l.inflightFrames = l.inflightFrames[:0], l.pendingFrames
	return l.inflightFrames, l.closing, nil
}

// write writes frames to the log and syncs it.
func (l *Log) write(frames []*frame) error {
	for _, f := range frames {
		if l.writeStats.bytes == 0 {
			l.writeStats.startedAt = time.Now()
		}
		seg := l.activeSegment()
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
			kind: frameBatch, segment: seg.number, offset: uint32(l.offset), syncedOffset: uint32(l.syncedOffset), recordCount: f.recordCount,
		}
		h.seal(f.buf, l.salt)
		if err := seg.writeFrame(f.buf, l.offset); err != nil {
			return err
		}
		l.offset += int64(len(f.buf))
		l.writeStats.bytes, l.writeStats.records = l.writeStats.bytes+len(f.buf), l.writeStats.records+int(f.recordCount)
		if l.offset > seg.size/4 {
			l.requestNextSegment()
		}
	}
	return l.sync(l.activeSegment())
}

func (l *Log) sync(seg *segment) error {
	if l.syncedOffset == l.offset {
		return nil
	}
	begun := time.Now()
	if err := seg.file.SyncData(); err != nil {
		return fmt.Errorf("store: sync %s: %w", seg.name, err)
	}
	took := time.Since(begun)
	l.syncLatencies.add(took)
	l.writeStats.syncs++
	l.writeStats.syncTime += took
	l.syncedOffset = l.offset
	return nil
}

// markDurable marks frames as durable. It returns the position to report; news is false if it was reported before.
func (l *Log) markDurable(frames []*frame) (_ uint64, news bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.syncedPosition
	for i, f := range frames {
		l.syncedPosition = f.lastPosition
		l.durableAddress = f.address + uint64(len(f.buf))
		l.unsyncedBytes -= uint64(len(f.buf) - frameHeaderBytes)
		if cap(f.buf) <= 2*frameTargetBytes {
			l.framePool.Put(f)
		}
		frames[i] = nil
	}
	l.inflightFrames = l.inflightFrames[:0]
	l.syncs++
	l.durableCond.Broadcast()
	return l.syncedPosition, l.syncedPosition != before
}

// syncMarkerDelay is the delay until the last frame is marked. The next frame has the same effect, and under load it comes
// soon.
const syncMarkerDelay = 100 * time.Millisecond

// writeSyncMarker writes a frame which says that the last frame was synced. So New can tell damage to the last frame from a torn
// tail. The marker itself is synced only when the log closes: if it is lost, nothing else is.
func (l *Log) writeSyncMarker(closing bool) error {
	seg := l.activeSegment()
	if l.offset+frameHeaderBytes > seg.size {
		return nil // no room; the start frame of the next segment will say the same
	}
	var b [frameHeaderBytes]byte
	h := frameHeader{kind: frameSyncMarker, segment: seg.number, offset: uint32(l.offset), syncedOffset: uint32(l.syncedOffset)}
	h.seal(b[:], l.salt)
	if err := seg.writeFrame(b[:], l.offset); err != nil {
		return err
	}
	if closing {
		if err := seg.file.SyncData(); err != nil {
			return fmt.Errorf("store: sync %s: %w", seg.name, err)
		}
	}
	return nil
}

func (l *Log) activeSegment() *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.segments[len(l.segments)-1]
}

// rotate seals seg, which must be synced, and opens the next segment, which will begin with f.
func (l *Log) rotate(seg *segment, f *frame) (*segment, error) {
	next, err := l.nextSegment(startFrameBytes + int64(len(f.buf)))
	if err != nil {
		return nil, err
	}
	if err := next.writeFrame(encodeStartFrame(next.number, seg.number, l.offset, l.salt), 0); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.usedBytes, seg.endAddress, seg.sealedAt = l.offset, f.address, time.Now()
	next.firstAddress = f.address
	l.segments = append(l.segments, next)
	l.bytes += next.size
	l.offset, l.syncedOffset = startFrameBytes, 0
	return next, nil
}

// Fail stops the log permanently. Only the first error counts.
func (l *Log) Fail(err error) {
	l.failOnce.Do(func() {
		l.mu.Lock()
		l.err = &diskio.StoppedError{Cause: err}
		l.pendingFrames = nil
		l.durableCond.Broadcast()
		l.mu.Unlock()
		close(l.failed)
		l.config.OnFail(err)
		l.Wake()
	})
}

// Failed is closed when an error stops the log.
func (l *Log) Failed() <-chan struct{} { return l.failed }

// Err returns why the log has stopped; nil: it runs.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// WaitDurable returns when everything below address is durable or the log has failed.
func (l *Log) WaitDurable(address uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.durableAddress < address && l.err == nil {
		l.durableCond.Wait()
	}
	return l.err
}

// Close writes and syncs the waiting frames, ends the goroutines and closes the files.
func (l *Log) Close() error {
	l.files.waiters.Add(1)
	l.mu.Lock()
	l.closing = true
	l.mu.Unlock()
	l.Wake()
	l.done.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.err
	if err == nil {
		l.err = diskio.ErrClosed
	}
	open := append(l.segments, l.spareSegments...)
	select {
	case seg := <-l.segmentReady:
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

// EndAddress returns the address of the next byte.
func (l *Log) EndAddress() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.endAddress
}

// DurablePoint returns how far the log is durable. Dropping segments does not lower that.
func (l *Log) DurablePoint() SyncPoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Return a segment only if frames after its start frame are durable. The start frame of the newest may not be
	// durable yet.
	segments, _ := l.recentSegments()
	for i := len(segments) - 1; i > 0; i-- {
		if seg := segments[i]; l.durableAddress > seg.firstAddress {
			return SyncPoint{Segment: seg.number, Offset: startFrameBytes + int64(l.durableAddress-seg.firstAddress)}
		}
	}
	oldest := segments[0]
	return SyncPoint{Segment: oldest.number, Offset: startFrameBytes + int64(l.durableAddress-oldest.firstAddress)}
}

// SyncPoint is a place in the log up to which it is durable.
type SyncPoint struct {
	Segment uint64
	Offset  int64
}

// Stats are gauges, and counters since New.
type Stats struct {
	Bytes, Unsynced  uint64 // bytes of all segments, and of the records that wait for a sync
	Appended, Synced uint64 // positions
	Syncs            uint64
	SyncP99          float64 // milliseconds
}

func (l *Log) Stats() Stats {
	p99 := l.syncLatencies.p99()
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{Bytes: uint64(l.bytes), Unsynced: l.unsyncedBytes, Appended: l.appendedPosition, Synced: l.syncedPosition, Syncs: l.syncs, SyncP99: p99}
}
