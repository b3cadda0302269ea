package web

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// A watcher whose client does not read holds its batch, a buffer, and data in its socket. So a watcher needs one of a
// limited number of send slots to send more than a little. It keeps the slot until the kernel has sent the data. While
// memory is short, a watcher loses its connection after a second in its slot. Its client resumes from its last
// position.
const (
	defaultMaxWatchBytes = 128 << 20 // half for the send slots, half for the queues of changes

	watchWriteBytes  = 16 << 10 // bytes of one write
	watchUnsentBytes = 4 << 10  // bytes that a socket may hold without a send slot
	sendSlotBytes    = 3 * watchWriteBytes
	watchSocketBytes = 128 << 10 // bytes that are sent and not acknowledged

	// watchWriteTimeout is the time for one piece. TCP reports a reader's progress in steps of 64 KiB and more, so a client
	// that reads 2 KB a second looks stalled for most of a minute.
	watchWriteTimeout     = time.Minute
	lowMemoryWriteTimeout = time.Second
)

var errSlowWatcher = errors.New("the watcher does not read")

// sendSlots bounds the watchers that wait for their clients.
type sendSlots struct {
	*admission.Budget
	maxQueuedBytes   int64
	lowMemoryTimeout time.Duration // how long a watcher may hold a slot while memory is short
}

func newSendSlots(bytes int64) *sendSlots {
	half := cmp.Or(bytes, defaultMaxWatchBytes) / 2
	return &sendSlots{Budget: admission.NewSlotBudget(max(half/sendSlotBytes, 1)), maxQueuedBytes: half, lowMemoryTimeout: lowMemoryWriteTimeout}
}

// watchMemoryLow reports whether watchers that wait for their clients hold memory that others need.
func (srv *Server) watchMemoryLow() bool {
	places := srv.watchers.sendSlots
	if places.Stats().Waiting > 0 || srv.core.AnswerMemory.Used() > srv.core.AnswerMemory.Limit()/2 {
		return true
	}
	return int64(srv.core.Client.WatchStats().QueuedBytes) > places.maxQueuedBytes
}

// deadlineWriter is a connection, or an answer where the server cannot give its connection away.
type deadlineWriter interface {
	io.WriteCloser
	SetWriteDeadline(time.Time) error
}

// watchOutput is the body of a watcher's answer.
type watchOutput struct {
	writer      deadlineWriter
	socket      *net.TCPConn // the socket below writer; nil: unknown
	chunked     bool         // writer is a connection that needs the chunks of HTTP/1.1
	unsentBytes int          // at most so many bytes wait in the socket

	mu    sync.Mutex
	ended bool // it is aborted or closed
}

// openOutput sends the header. If ended is not nil, the handler must wait for it.
func (w *watcher) openOutput(x *exchange.Exchange) (out *watchOutput, ended <-chan struct{}) {
	own := x.Conn != nil && x.Request.ProtoMajor == 1 && x.BodyDone()
	if own {
		x.CloseAfterAnswer()
	}
	x.Conn.BeginEndlessStream()
	w.sendHeader(x)
	if own {
		if c, chunked := httpconn.Hijack(x.ResponseWriter, x.Request); c != nil {
			// Libraries pass on each chunk at once. Without chunks, some wait until their buffer is full.
			out = &watchOutput{writer: c, socket: socket.TCPConnOf(c), chunked: chunked}
			if out.socket != nil && errors.Join(out.socket.SetWriteBuffer(watchSocketBytes), limitUnsent(out.socket, watchUnsentBytes)) != nil {
				out.socket = nil // the kernel's own limits apply
			}
			w.server.watchers.running.Go(func() { httpconn.AwaitClose(c); w.stop() })
			return out, nil
		}
	}
	answer := &flushingWriter{ResponseController: http.NewResponseController(x.ResponseWriter), writer: x.ResponseWriter, closed: make(chan struct{})}
	return &watchOutput{writer: answer}, answer.closed
}

// write sends text in pieces. If it fails, the connection is aborted.
func (w *watcher) write(text []byte) error {
	for len(text) > 0 {
		piece := text[:min(len(text), watchWriteBytes)]
		if err := w.writePiece(piece); err != nil {
			w.out.abort()
			return err
		}
		w.server.exchanges.BytesSent.Add(float64(len(piece)))
		text = text[len(piece):]
	}
	return nil
}

func (w *watcher) writePiece(piece []byte) error {
	out := w.out
	out.unsentBytes += len(piece)
	if out.unsentBytes < watchUnsentBytes {
		return out.write(piece)
	}
	// Every holder leaves within lowMemoryWriteTimeout while a slot is wanted.
	request := admission.Request{Caller: w.admissionCaller, Cost: 1, Deadline: time.Now().Add(watchWriteTimeout)}
	place, err := w.server.watchers.sendSlots.Acquire(context.Background(), request)
	if err != nil {
		return err
	}
	defer place.Release()
	defer w.abortOnLowMemory()()
	if err := out.write(piece); err != nil {
		return err
	}
	out.unsentBytes = 0
	return awaitSent(out.socket)
}

// abortOnLowMemory checks every second whether memory is short, and then aborts the connection. The caller must call
// stop.
func (w *watcher) abortOnLowMemory() (stop func()) {
	timeout := w.server.watchers.sendSlots.lowMemoryTimeout
	var mu sync.Mutex
	var timer *time.Timer
	stopped := false
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(timeout, func() {
		short := w.server.watchMemoryLow()
		mu.Lock()
		defer mu.Unlock()
		switch {
		case stopped:
		case short:
			w.out.abort()
		default:
			timer.Reset(timeout)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

func (o *watchOutput) write(piece []byte) error {
	if err := o.setWriteTimeout(watchWriteTimeout); err != nil {
		return err
	}
	if o.chunked {
		buffer := watchBuffers.Get().(*[]byte)
		defer watchBuffers.Put(buffer)
		chunk := append(strconv.AppendInt((*buffer)[:0], int64(len(piece)), 16), "\r\n"...)
		*buffer = append(append(chunk, piece...), "\r\n"...)
		piece = *buffer
	}
	_, err := o.writer.Write(piece)
	return err
}

// setWriteTimeout sets the deadline for the next write, unless the output has ended.
func (o *watchOutput) setWriteTimeout(timeout time.Duration) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return errSlowWatcher
	}
	if err := o.writer.SetWriteDeadline(time.Now().Add(timeout)); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return nil
}

// abort makes writes fail, and resets the connection. After a normal close, the kernel would keep the unsent data for
// minutes. Any goroutine may call it.
func (o *watchOutput) abort() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return
	}
	o.ended = true
	// These calls fail only if the connection has ended already.
	_ = o.writer.SetWriteDeadline(time.Now())
	if o.socket != nil {
		_ = o.socket.SetLinger(0)
		_ = o.socket.Close()
	}
}

// close ends the body.
func (o *watchOutput) close() {
	if o.chunked && o.write(nil) != nil { // the last chunk is empty
		o.abort()
	}
	o.mu.Lock()
	o.ended = true
	o.mu.Unlock()
	_ = o.writer.Close() // everything is sent, or cannot be
}

// flushingWriter is an answer that sends each write at once.
type flushingWriter struct {
	*http.ResponseController
	writer io.Writer
	closed chan struct{}
}

func (w *flushingWriter) Write(p []byte) (int, error) {
	n, err := w.writer.Write(p)
	return n, errors.Join(err, w.Flush())
}

func (w *flushingWriter) Close() error {
	close(w.closed)
	return nil
}
