package target

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// stallShare is the part of the timeout after which a request without progress is repeated.
const stallShare = 3

var errStalled = errors.New("the server does not answer")

// stallGuard ends a request that moves no bytes for some time, as after a firewall has dropped its connection. A slow
// transfer may take longer.
type stallGuard struct {
	transport *http.Transport
	limit     time.Duration
}

func (g stallGuard) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	timer := time.AfterFunc(g.limit, func() {
		g.transport.CloseIdleConnections() // they have probably been dropped too
		cancel(errStalled)
	})
	moved := func() { timer.Reset(g.limit) }
	end := func() {
		timer.Stop()
		cancel(nil)
	}
	request = request.WithContext(ctx)
	if request.Body != nil && request.Body != http.NoBody {
		request.Body = watchedBody{request.Body, moved, func() {}}
	}
	response, err := g.transport.RoundTrip(request)
	if err != nil {
		end()
		return nil, err
	}
	moved()
	response.Body = watchedBody{response.Body, moved, end}
	return response, nil
}

// watchedBody reports each read, and its end.
type watchedBody struct {
	body          io.ReadCloser
	moved, closed func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if n > 0 {
		b.moved()
	}
	return n, err
}

func (b watchedBody) Close() error {
	defer b.closed()
	return b.body.Close()
}
