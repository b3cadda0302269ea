package target

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// stallTimeoutDivisor is the part of the timeout after which a request without progress is repeated.
const stallTimeoutDivisor = 3

var errStalled = errors.New("the server does not answer")

// stallDetector ends a request that moves no bytes for some time, as after a firewall has dropped its connection. A slow
// transfer may take longer.
type stallDetector struct {
	transport *http.Transport
	timeout   time.Duration
}

func (d stallDetector) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	timer := time.AfterFunc(d.timeout, func() {
		d.transport.CloseIdleConnections() // they have probably been dropped too
		cancel(errStalled)
	})
	var bytes atomic.Uint64
	stop := progress.Observe(ctx, &bytes)
	moved := func(n int) {
		bytes.Add(uint64(n))
		timer.Reset(d.timeout)
	}
	end := func() {
		stop()
		timer.Stop()
		cancel(nil)
	}
	request = request.WithContext(ctx)
	if request.Body != nil && request.Body != http.NoBody {
		request.Body = watchedBody{request.Body, moved, func() {}}
	}
	response, err := d.transport.RoundTrip(request)
	if err != nil {
		end()
		return nil, err
	}
	moved(0)
	response.Body = watchedBody{response.Body, moved, end}
	return response, nil
}

// watchedBody reports each read, and its end.
type watchedBody struct {
	body       io.ReadCloser
	onProgress func(bytes int)
	onClose    func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if n > 0 {
		b.onProgress(n)
	}
	return n, err
}

func (b watchedBody) Close() error {
	defer b.onClose()
	return b.body.Close()
}
