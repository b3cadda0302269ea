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
// limited number of places to send more than a little. It keeps the place until the kernel has sent the data. While
// memory is short, a watcher loses its connection after a second in its place. Its client resumes from its last position.
const (
	defaultMaxWatchBytes = 128 << 20 // half for the places, half for the queues of changes

	watchPiece       = 16 << 10 // bytes of one write
	watchUnsentBytes = 4 << 10  // that a socket may hold without a place
	placeBytes       = 3 * watchPiece
	watchSocketBytes = 128 << 10 // that are sent and not acknowledged

	// watchPatience is the time for one piece. TCP reports a reader's progress in steps of 64 KiB and more, so a client
	// that reads 2 KB a second looks stalled for most of a minute.
	watchPatience = time.Minute
	tightPatience = time.Second
)

var errSlowWatcher = errors.New("the watcher does not read")

// sendPlaces bounds the watchers that wait for their clients.
type sendPlaces struct {
	*admission.Budget
	queueBytes int64
	patience   time.Duration // with a holder while memory is short
}

func newSendPlaces(bytes int64) *sendPlaces {
	half := cmp.Or(bytes, defaultMaxWatchBytes) / 2
	return &sendPlaces{Budget: admission.NewSlots(max(half/placeBytes, 1)), queueBytes: half, patience: tightPatience}
}

// watchMemoryShort reports whether watchers that wait for their clients hold memory that others need.
func (srv *Server) watchMemoryShort() bool {
	places := srv.watchers.places
	if places.Stats().Waiting > 0 || srv.core.Answers.Used() > srv.core.Answers.Limit()/2 {
		return true
	}
	return int64(srv.core.Client.WatchStats().QueuedBytes) > places.queueBytes
}

// deadlineWriter is a connection, or an answer where the server cannot give its connection away.
type deadlineWriter interface {
	io.WriteCloser
	SetWriteDeadline(time.Time) error
}

// watchOutput is the body of a watcher's answer.
type watchOutput struct {
	to      deadlineWriter
	socket  *net.TCPConn // below to; nil: unknown
	chunked bool         // to is a connection that needs the chunks of HTTP/1.1
	unsent  int          // at most so many bytes wait in the socket

	mu    sync.Mutex
	ended bool // it is aborted or closed
}

// open sends the header. If ended is not nil, the handler must wait for it.
func (w *watcher) open(x *exchange.Exchange) (out *watchOutput, ended <-chan struct{}) {
	own := x.Conn != nil && x.Request.ProtoMajor == 1 && x.BodyDone()
	if own {
		x.CloseAfter()
	}
	x.Conn.BeginEndless()
	w.sendHeader(x)
	if own {
		if c, chunked := httpconn.TakeOver(x.ResponseWriter, x.Request); c != nil {
			// Libraries pass on each chunk at once. Without chunks, some wait until their buffer is full.
			out = &watchOutput{to: c, socket: socket.Of(c), chunked: chunked}
			if out.socket != nil && errors.Join(out.socket.SetWriteBuffer(watchSocketBytes), limitUnsent(out.socket, watchUnsentBytes)) != nil {
				out.socket = nil // the kernel's own limits apply
			}
			w.server.watchers.running.Go(func() { httpconn.AwaitClose(c); w.stop() })
			return out, nil
		}
	}
	answer := &flushedAnswer{ResponseController: http.NewResponseController(x.ResponseWriter), to: x.ResponseWriter, closed: make(chan struct{})}
	return &watchOutput{to: answer}, answer.closed
}

// write sends text in pieces. If it fails, the connection is aborted.
func (w *watcher) write(text []byte) error {
	for len(text) > 0 {
		piece := text[:min(len(text), watchPiece)]
		if err := w.writePiece(piece); err != nil {
			w.out.abort()
			return err
		}
		w.server.exchanges.Sent.Add(float64(len(piece)))
		text = text[len(piece):]
	}
	return nil
}

func (w *watcher) writePiece(piece []byte) error {
	out := w.out
	out.unsent += len(piece)
	if out.unsent < watchUnsentBytes {
		return out.write(piece)
	}
	// Every holder leaves within tightPatience while a place is wanted.
	request := admission.Request{Caller: w.share, Cost: 1, Deadline: time.Now().Add(watchPatience)}
	place, err := w.server.watchers.places.Enter(context.Background(), request)
	if err != nil {
		return err
	}
	defer place.Leave()
	defer w.abortWhenShort()()
	if err := out.write(piece); err != nil {
		return err
	}
	out.unsent = 0
	return awaitSent(out.socket)
}

// abortWhenShort looks every second whether memory is short, and then aborts the connection. The caller must call stop.
func (w *watcher) abortWhenShort() (stop func()) {
	patience := w.server.watchers.places.patience
	var mu sync.Mutex
	var timer *time.Timer
	stopped := false
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(patience, func() {
		short := w.server.watchMemoryShort()
		mu.Lock()
		defer mu.Unlock()
		switch {
		case stopped:
		case short:
			w.out.abort()
		default:
			timer.Reset(patience)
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
	if err := o.allow(watchPatience); err != nil {
		return err
	}
	if o.chunked {
		buffer := watchBuffers.Get().(*[]byte)
		defer watchBuffers.Put(buffer)
		chunk := append(strconv.AppendInt((*buffer)[:0], int64(len(piece)), 16), "\r\n"...)
		*buffer = append(append(chunk, piece...), "\r\n"...)
		piece = *buffer
	}
	_, err := o.to.Write(piece)
	return err
}

// allow sets the deadline for the next write, unless the output has ended.
func (o *watchOutput) allow(patience time.Duration) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return errSlowWatcher
	}
	if err := o.to.SetWriteDeadline(time.Now().Add(patience)); !errors.Is(err, http.ErrNotSupported) {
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
	_ = o.to.SetWriteDeadline(time.Now())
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
	_ = o.to.Close() // everything is sent, or cannot be
}

// flushedAnswer is an answer that sends each write at once.
type flushedAnswer struct {
	*http.ResponseController
	to     io.Writer
	closed chan struct{}
}

func (a *flushedAnswer) Write(p []byte) (int, error) {
	n, err := a.to.Write(p)
	return n, errors.Join(err, a.Flush())
}

func (a *flushedAnswer) Close() error {
	close(a.closed)
	return nil
}
