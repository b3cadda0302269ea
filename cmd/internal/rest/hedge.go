package rest

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// hedgeAfter is how long a read waits for a gateway before it asks the next one too. The first one continues, because
// the read may just be long.
const hedgeAfter = 2 * time.Second

// reply is the result of one attempt at one gateway.
type reply struct {
	base      *url.URL
	response  *http.Response
	connected bool
	err       error
}

// attempts sends one request to the gateways, one after the other.
type attempts struct {
	client  *Client
	request Request
	left    []*url.URL
	replies chan reply
	running map[*url.URL]context.CancelFunc
}

func (c *Client) newAttempts(ctx context.Context, r Request) *attempts {
	order := c.turns(ctx)
	return &attempts{client: c, request: r, left: order, replies: make(chan reply, len(order)), running: map[*url.URL]context.CancelFunc{}}
}

// next returns the next reply; false: there is none. It begins another attempt unless one is running. If a read gets no
// reply in time, it begins further ones.
func (a *attempts) next(ctx context.Context) (reply, bool) {
	if len(a.running) == 0 && !a.begin(ctx) {
		return reply{}, false
	}
	for {
		var late <-chan time.Time
		if a.client.choice != nil && !a.request.changes() && len(a.left) > 0 {
			late = time.After(min(hedgeAfter, timeLeft(ctx)/3+time.Millisecond))
		}
		select {
		case <-late:
			a.begin(ctx)
		case r := <-a.replies:
			cancel := a.running[r.base]
			delete(a.running, r.base)
			if r.err != nil {
				cancel()
			} else {
				r.response.Body = &cancelingBody{r.response.Body, cancel}
			}
			return r, true
		}
	}
}

func (a *attempts) begin(ctx context.Context) bool {
	if len(a.left) == 0 {
		return false
	}
	base, r := a.left[0], a.request
	a.left = a.left[1:]
	ctx, cancel := context.WithCancel(ctx)
	a.running[base] = cancel
	r.shared = a.client.choice != nil && len(a.left) > 0 && r.changes() && r.forOneKey()
	go func() {
		response, connected, err := a.client.send(ctx, base, r) //nolint:bodyclose // by the receiver
		a.replies <- reply{base, response, connected, err}
	}()
	return true
}

// stop ends the attempts that are still running.
func (a *attempts) stop() {
	for _, cancel := range a.running {
		cancel()
	}
	for range a.running {
		if r := <-a.replies; r.err == nil {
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
