package rest

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// hedgeDelay is how long a read waits for a gateway before it asks the next one too. The first one continues, because
// the read may just be long.
const hedgeDelay = 2 * time.Second

// attemptResult is the result of one attempt at one gateway.
type attemptResult struct {
	base      *url.URL
	response  *http.Response
	connected bool
	err       error
}

// hedgedRequest sends one request to the gateways, one after the other.
type hedgedRequest struct {
	client  *Client
	request Request
	untried []*url.URL
	replies chan attemptResult
	running map[*url.URL]context.CancelFunc
}

func (c *Client) newHedgedRequest(ctx context.Context, r Request) *hedgedRequest {
	order := c.gatewayOrder(ctx)
	return &hedgedRequest{client: c, request: r, untried: order, replies: make(chan attemptResult, len(order)), running: map[*url.URL]context.CancelFunc{}}
}

// next returns the next reply; false: there is none. It begins another attempt unless one is running. If a read gets no
// reply in time, it begins further ones.
func (h *hedgedRequest) next(ctx context.Context) (attemptResult, bool) {
	if len(h.running) == 0 && !h.startAttempt(ctx) {
		return attemptResult{}, false
	}
	for {
		var late <-chan time.Time
		if h.client.preference != nil && !h.request.isMutation() && !h.request.isDryRun() && len(h.untried) > 0 {
			late = time.After(min(hedgeDelay, timeLeft(ctx)/3+time.Millisecond))
		}
		select {
		case <-late:
			h.startAttempt(ctx)
		case r := <-h.replies:
			cancel := h.running[r.base]
			delete(h.running, r.base)
			if r.err != nil {
				cancel()
			} else {
				r.response.Body = &cancelingBody{r.response.Body, cancel}
			}
			return r, true
		}
	}
}

func (h *hedgedRequest) startAttempt(ctx context.Context) bool {
	if len(h.untried) == 0 {
		return false
	}
	base, r := h.untried[0], h.request
	h.untried = h.untried[1:]
	ctx, cancel := context.WithCancel(ctx)
	h.running[base] = cancel
	r.halveTimeout = h.client.preference != nil && len(h.untried) > 0 && r.isMutation() && r.forOneKey()
	go func() {
		response, connected, err := h.client.send(ctx, base, r) //nolint:bodyclose // the receiver closes it
		h.replies <- attemptResult{base, response, connected, err}
	}()
	return true
}

// stop ends the attempts that are still running.
func (h *hedgedRequest) stop() {
	for _, cancel := range h.running {
		cancel()
	}
	for range h.running {
		if r := <-h.replies; r.err == nil {
			_ = r.response.Body.Close() // nothing is read from it
		}
	}
}

// timeLeft returns the time until the deadline of ctx, or an hour if it has none.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := progress.Deadline(ctx); ok {
		return time.Until(deadline)
	}
	return time.Hour
}

// cancelingBody releases the context of its request when it is closed.
type cancelingBody struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b *cancelingBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
