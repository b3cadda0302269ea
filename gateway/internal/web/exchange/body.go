package exchange

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/proto/kverr"
)

// bodyChunkBytes is how many bytes of a body are read under one deadline.
const bodyChunkBytes = 64 << 10

// BodyTime returns how long size bytes take at rate bytes per second.
func BodyTime(size, rate int64) time.Duration {
	return time.Duration(float64(size) / float64(rate) * float64(time.Second))
}

// bodyState says how far the gateway has read the request's body.
type bodyState uint8

const (
	bodyDone        bodyState = iota // there is no body, or all of it has been read
	bodyUnread                       // announced; no deadline is set
	bodyDeadlineSet                  // a deadline is set
)

// ReadBody reads the whole body of a request. It enforces the limits on size, on time, and on the bytes that all
// requests hold together. The caller must call release, also after an error: it gives the held bytes back. The body is
// a new slice.
func (x *Exchange) ReadBody() (body []byte, release func(), err error) {
	return x.ReadBodyUpTo(x.pool.core.Limits.MaxValueBytes, core.ValueTooLargeError(x.pool.core.Limits.MaxValueBytes))
}

// ReadBodyUpTo is ReadBody for a body of at most limit bytes. For a larger one, it returns tooLarge.
func (x *Exchange) ReadBodyUpTo(limit int64, tooLarge error) (body []byte, release func(), err error) {
	r := x.Request
	if r.ContentLength > limit {
		return nil, noop, tooLarge
	}
	if r.ContentLength == 0 {
		return nil, noop, nil
	}
	b := bodyReader{
		exchange: x, started: time.Now(), control: http.NewResponseController(x.ResponseWriter),
		limit: limit, errTooLarge: tooLarge, memory: core.MemoryCharge{Memory: x.pool.core.BodyMemory, Caller: x.Caller},
	}
	// MaxBytesReader needs the writer of net/http. At the limit, it tells that writer to stop reading the body.
	b.source = http.MaxBytesReader(x.ResponseWriter, r.Body, limit)
	release = b.memory.Close
	if r.ContentLength > 0 {
		body, err = b.readSized(r.ContentLength)
	} else {
		body, err = b.readChunked()
	}
	if err != nil {
		return nil, release, b.translateError(err)
	}
	// If the deadline stayed, it would cancel the request's context while the cluster works.
	if err := b.setDeadline(time.Time{}); err != nil {
		return nil, release, err
	}
	x.bodyState, x.BytesReceived = bodyDone, int64(len(body))
	return body, release, nil
}

type bodyReader struct {
	exchange    *Exchange
	source      io.Reader
	control     *http.ResponseController
	started     time.Time
	memory      core.MemoryCharge
	limit       int64
	errTooLarge error
}

// reserveMemory charges further bytes of the body. A wait for them does not count as the body's time.
func (b *bodyReader) reserveMemory(bytes int) error {
	if b.memory.TryAdd(bytes) {
		return nil
	}
	began := time.Now()
	defer func() { b.started = b.started.Add(time.Since(began)) }()
	b.exchange.bodyState = bodyUnread // in HTTP/2, a deadline that has passed could not be extended
	return cmp.Or(b.setDeadline(time.Time{}), b.exchange.AwaitMemory(&b.memory, bytes))
}

func (b *bodyReader) readSized(size int64) ([]byte, error) {
	if err := b.reserveMemory(int(size)); err != nil {
		b.exchange.DiscardBody(err)
		return nil, err
	}
	body := make([]byte, size)
	for have := 0; have < len(body); {
		step := min(len(body)-have, bodyChunkBytes)
		if err := b.setDeadlineForSize(have + step); err != nil {
			return nil, err
		}
		n, err := io.ReadFull(b.source, body[have:have+step])
		have += n
		if err != nil {
			return nil, err
		}
	}
	return body, nil
}

func (b *bodyReader) readChunked() ([]byte, error) {
	limit := int(b.limit) + 1 // one byte more, to detect a body that is too large
	var body []byte
	for {
		if len(body) == cap(body) {
			grown := max(2*cap(body), core.SmallValueBytes)
			if grown >= int(b.limit) {
				grown = limit
			}
			if err := b.reserveMemory(grown - cap(body)); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, grown), body...)
		}
		step := min(cap(body)-len(body), bodyChunkBytes)
		if err := b.setDeadlineForSize(len(body) + step); err != nil {
			return nil, err
		}
		n, err := b.source.Read(body[len(body) : len(body)+step])
		body = body[:len(body)+n]
		if errors.Is(err, io.EOF) {
			return body, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// setDeadlineForSize sets the deadline for the first size bytes of the body.
func (b *bodyReader) setDeadlineForSize(size int) error {
	c := &b.exchange.pool.core.Limits
	b.exchange.bodyState = bodyDeadlineSet
	return b.setDeadline(b.started.Add(c.BodyGrace + BodyTime(int64(size), c.BodyBytesPerSec)))
}

func (b *bodyReader) setDeadline(t time.Time) error {
	err := b.control.SetReadDeadline(t)
	if err != nil && !errors.Is(err, http.ErrNotSupported) { // without a connection, no client is slow
		return fmt.Errorf("setting a deadline for the body: %w", err)
	}
	return nil
}

func (b *bodyReader) translateError(err error) error {
	var tooLarge *http.MaxBytesError
	var ours *kverr.Error
	switch {
	case errors.As(err, &ours):
		return ours
	case errors.As(err, &tooLarge):
		return b.errTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errSlowBody
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return &problem.Refusal{
			Status: http.StatusBadRequest, Code: "incomplete_body", Title: "Incomplete request body",
			Detail: "the body ended before its announced length; nothing was written", Retryable: true, CloseConn: true,
		}
	}
	return &problem.Refusal{
		Status: http.StatusBadRequest, Code: "bad_request", Title: "Bad request",
		Detail: "the body is malformed; nothing was written", CloseConn: true,
	}
}

// HasBody reports whether the request has a body with at least one byte. Some clients announce a chunked body and send none.
func (x *Exchange) HasBody() bool {
	r := x.Request
	if r.ContentLength >= 0 {
		return r.ContentLength > 0
	}
	control, c := http.NewResponseController(x.ResponseWriter), &x.pool.core.Limits
	x.bodyState = bodyDeadlineSet
	// Without a connection, no client is slow. The next read returns any other error.
	_ = control.SetReadDeadline(time.Now().Add(c.BodyGrace))
	first := bufio.NewReaderSize(r.Body, 16)
	if _, err := first.Peek(1); errors.Is(err, io.EOF) {
		_ = control.SetReadDeadline(time.Time{})
		r.ContentLength, r.Body, x.bodyState = 0, http.NoBody, bodyDone
		return false
	}
	r.Body = peekedBody{first, r.Body}
	return true
}

// peekedBody is a body of which the first bytes have been read ahead.
type peekedBody struct {
	io.Reader
	io.Closer
}

// RequireNoBody refuses a body if the method takes none. The client probably meant another method.
func (x *Exchange) RequireNoBody() error {
	if !x.HasBody() {
		return nil
	}
	return &problem.Refusal{
		Status: http.StatusBadRequest, Code: "bad_request", Title: "Bad request", Detail: x.Request.Method + " takes no body here: leave it out", CloseConn: true,
	}
}

// BodyDone reports whether the request has no body that is still unread.
func (x *Exchange) BodyDone() bool { return x.bodyState == bodyDone }

// TakeOverBody leaves the body and its deadlines to the handler.
func (x *Exchange) TakeOverBody() { x.bodyState = bodyDone }
