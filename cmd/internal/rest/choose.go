package rest

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

// A gateway may accept connections and still serve nothing: it hangs, or it has lost its network to the cluster. A change
// that was sent there has an unknown outcome, and cannot be sent again. So a client with several addresses asks /readyz
// before it sends anything.
const (
	choiceLasts  = 2 * time.Second        // until the client asks again
	nextProbe    = 250 * time.Millisecond // without an answer, until the next gateway is asked too
	probeTimeout = 2 * time.Second
)

// choice is the gateway that a client with several addresses tries first.
type choice struct {
	probing sync.Mutex // requests that begin together share one probe

	mu    sync.Mutex
	first int       // index in Client.bases
	made  time.Time // zero: it must be made again
}

// turns returns the gateways in the order in which to try them.
func (c *Client) turns(ctx context.Context) []*url.URL {
	if c.choice == nil {
		return c.bases
	}
	c.choice.probing.Lock()
	defer c.choice.probing.Unlock()
	c.choice.mu.Lock()
	first, old := c.choice.first, time.Since(c.choice.made) > choiceLasts
	c.choice.mu.Unlock()
	order := slices.Concat(c.bases[first:], c.bases[:first])
	if !old {
		return order
	}
	if best := c.probe(ctx, order); best != nil {
		first = slices.Index(c.bases, best)
	}
	c.choice.mu.Lock()
	c.choice.first, c.choice.made = first, time.Now()
	c.choice.mu.Unlock()
	return slices.Concat(c.bases[first:], c.bases[:first])
}

// leave makes the next request begin at the gateway after the one that has failed at this URL.
func (c *Client) leave(failed *url.URL) {
	if c.choice == nil {
		return
	}
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	if c.bases[c.choice.first].Host == failed.Host {
		c.choice.first, c.choice.made = (c.choice.first+1)%len(c.bases), time.Time{}
	}
}

// stayAt makes the next request begin at a gateway that has answered.
func (c *Client) stayAt(base *url.URL) {
	if c.choice == nil {
		return
	}
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	c.choice.first = slices.Index(c.bases, base)
}

// probe returns the first gateway that says that it is ready. If none does, it returns the first that has answered, or nil.
// It takes at most half of the time that ctx has left.
func (c *Client) probe(ctx context.Context, order []*url.URL) (best *url.URL) {
	ctx, cancel := context.WithTimeout(ctx, min(probeTimeout, timeLeft(ctx)/2))
	defer cancel()
	type answer struct {
		base   *url.URL
		status int // 0: none
	}
	answers := make(chan answer, len(order))
	for asked, answered := 0, 0; answered < len(order); {
		if asked < len(order) {
			go func(base *url.URL) { answers <- answer{base, c.readiness(ctx, base)} }(order[asked])
			asked++
		}
		select {
		case a := <-answers:
			answered++
			if a.status == http.StatusOK {
				return a.base
			}
			if best == nil && a.status != 0 {
				best = a.base
			}
		case <-time.After(min(nextProbe, probeTimeout/time.Duration(len(order)))):
		}
	}
	return best
}

// readiness returns the status of a gateway's /readyz; 0: it does not answer.
func (c *Client) readiness(ctx context.Context, base *url.URL) int {
	response, _, err := c.send(ctx, base, Request{Method: http.MethodHead, Path: "/readyz"})
	if err != nil || response.Body.Close() != nil {
		return 0
	}
	return response.StatusCode
}

// elsewhere reports whether another gateway may serve a request that has got this problem.
func (p *Problem) elsewhere(r *Request) bool {
	switch p.Status {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return p.Outcome != "unknown" || !r.once()
	}
	return false
}
