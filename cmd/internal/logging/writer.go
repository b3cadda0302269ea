package logging

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxWaiting = 1 << 20               // limit for queued lines, in bytes
	patience   = 20 * time.Millisecond // how long Write waits for a slow reader
)

var dropped atomic.Uint64

// Dropped returns the number of log lines that this process has dropped: the queue was full, the write failed, or the
// Writer was closed.
func Dropped() uint64 { return dropped.Load() }

// Writer writes lines to a file that may block or fail. Examples are a pipe with a hung reader, a paused terminal, and
// a disk that does not respond. Write always returns within some milliseconds. If the reader keeps up, the line is
// written when Write returns, so the last lines before a panic are not lost. If more than maxWaiting bytes would be
// queued, Write drops the line and counts it.
type Writer struct {
	to       io.Writer
	tell     func(to io.Writer, lines uint64) // reports the number of dropped lines; nil: no reports
	patience time.Duration
	wake     chan struct{} // signals that a line was queued or the Writer was closed
	done     chan struct{} // closed when the goroutine has ended

	mu      sync.Mutex
	waiting [][]byte
	size    int           // bytes in waiting and in the line that is being written
	empty   chan struct{} // closed when all lines are written; the next line creates a new one
	behind  bool          // the reader is too slow, so Write does not wait for it
	missed  uint64        // lines dropped since the last call of tell
	closed  bool
}

// NewWriter starts a Writer, which the caller must close. The Writer calls tell to report dropped lines. tell may be
// nil.
func NewWriter(to io.Writer, tell func(to io.Writer, lines uint64)) *Writer {
	w := &Writer{to: to, tell: tell, patience: patience, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// Write takes one or more complete lines. It never returns an error.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.closed || w.size+len(line) > maxWaiting {
		w.drop()
		w.mu.Unlock()
		return len(line), nil
	}
	if w.size == 0 {
		w.empty = make(chan struct{})
	}
	w.waiting = append(w.waiting, bytes.Clone(line))
	w.size += len(line)
	empty, behind := w.empty, w.behind
	w.mu.Unlock()
	w.rouse()
	if !behind && !within(empty, w.patience) {
		w.mu.Lock()
		w.behind = w.size > 0
		w.mu.Unlock()
	}
	return len(line), nil
}

// drop counts a dropped line. The caller must hold the lock.
func (w *Writer) drop() {
	w.missed++
	dropped.Add(1)
}

func (w *Writer) rouse() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// within waits until c is closed or the timeout has passed. It reports whether c was closed.
func within(c <-chan struct{}, timeout time.Duration) bool {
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
	if len(w.waiting) == 0 {
		w.mu.Unlock()
		return false
	}
	line := w.waiting[0]
	w.waiting = w.waiting[1:]
	w.mu.Unlock()
	_, err := w.to.Write(line)
	w.mu.Lock()
	if err != nil {
		w.drop()
	}
	// Lines are dropped while the queue is full, so they come after the queued ones. Report them when the queue is
	// empty.
	missed := w.missed
	if err != nil || len(w.waiting) > 0 {
		missed = 0
	}
	w.missed -= missed
	w.mu.Unlock()
	if missed > 0 && w.tell != nil {
		w.tell(w.to, missed)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size -= len(line)
	if w.size == 0 {
		w.waiting, w.behind = nil, false
		close(w.empty)
	}
	return true
}

// Close waits until all queued lines are written, but no longer than timeout. Later lines are dropped.
func (w *Writer) Close(timeout time.Duration) {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.rouse()
	within(w.done, timeout)
}
