package logging

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxQueuedBytes      = 1 << 20
	defaultWriteTimeout = 20 * time.Millisecond // how long Write waits for a slow reader
)

var droppedLines atomic.Uint64

// Dropped returns the number of log lines that this process has dropped: the queue was full, the write failed, or the
// Writer was closed.
func Dropped() uint64 { return droppedLines.Load() }

// Writer writes lines to a file that may block or fail. Examples are a pipe with a hung reader, a paused terminal, and
// a disk that does not respond. Write always returns within some milliseconds. If the reader keeps up, the line is
// written when Write returns, so the last lines before a panic are not lost. If more than maxQueuedBytes bytes would be
// queued, Write drops the line and counts it.
type Writer struct {
	out           io.Writer
	reportDropped func(to io.Writer, lines uint64) // reports the number of dropped lines; nil: no reports
	writeTimeout  time.Duration
	wake          chan struct{} // signals that a line was queued or the Writer was closed
	done          chan struct{} // closed when the goroutine has ended

	mu              sync.Mutex
	queue           [][]byte
	queuedBytes     int           // bytes in the queue and in the line that is being written
	drained         chan struct{} // closed when all lines are written; the next line creates a new one
	readerSlow      bool          // the reader is too slow, so Write does not wait for it
	unreportedDrops uint64        // lines dropped since the last call of reportDropped
	closed          bool
}

// NewWriter starts a Writer, which the caller must close. The Writer reports dropped lines to reportDropped,
// which may be nil.
func NewWriter(to io.Writer, reportDropped func(to io.Writer, lines uint64)) *Writer {
	w := &Writer{out: to, reportDropped: reportDropped, writeTimeout: defaultWriteTimeout, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// Write takes one or more complete lines. It never returns an error.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.closed || w.queuedBytes+len(line) > maxQueuedBytes {
		w.countDrop()
		w.mu.Unlock()
		return len(line), nil
	}
	if w.queuedBytes == 0 {
		w.drained = make(chan struct{})
	}
	w.queue = append(w.queue, bytes.Clone(line))
	w.queuedBytes += len(line)
	empty, behind := w.drained, w.readerSlow
	w.mu.Unlock()
	w.signalWake()
	if !behind && !closedWithin(empty, w.writeTimeout) {
		w.mu.Lock()
		w.readerSlow = w.queuedBytes > 0
		w.mu.Unlock()
	}
	return len(line), nil
}

// countDrop counts a dropped line. The caller must hold the lock.
func (w *Writer) countDrop() {
	w.unreportedDrops++
	droppedLines.Add(1)
}

func (w *Writer) signalWake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// closedWithin waits until c is closed or the timeout has passed. It reports whether c was closed.
func closedWithin(c <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}

func (w *Writer) run() {
	defer close(w.done)
	for range w.wake {
		for w.writeNext() {
		}
		w.mu.Lock()
		closed := w.closed
		w.mu.Unlock()
		if closed {
			return
		}
	}
}

// writeNext writes the first queued line. It returns false if no line is queued.
func (w *Writer) writeNext() bool {
	w.mu.Lock()
	if len(w.queue) == 0 {
		w.mu.Unlock()
		return false
	}
	line := w.queue[0]
	w.queue = w.queue[1:]
	w.mu.Unlock()
	_, err := w.out.Write(line)
	w.mu.Lock()
	if err != nil {
		w.countDrop()
	}
	// Lines are dropped while the queue is full, so they come after the queued ones. Report them when the queue is
	// empty.
	missed := w.unreportedDrops
	if err != nil || len(w.queue) > 0 {
		missed = 0
	}
	w.unreportedDrops -= missed
	w.mu.Unlock()
	if missed > 0 && w.reportDropped != nil {
		w.reportDropped(w.out, missed)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queuedBytes -= len(line)
	if w.queuedBytes == 0 {
		w.queue, w.readerSlow = nil, false
		close(w.drained)
	}
	return true
}

// Close waits until all queued lines are written, but no longer than timeout. Later lines are dropped.
func (w *Writer) Close(timeout time.Duration) {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signalWake()
	closedWithin(w.done, timeout)
}
