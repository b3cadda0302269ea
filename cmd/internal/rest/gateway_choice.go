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
	preferenceTTL  = 2 * time.Second        // the time until the client asks again
	nextProbeDelay = 250 * time.Millisecond // the time without an answer, until the next gateway is asked too
	probeTimeout   = 2 * time.Second
)

// gatewayPreference is the gateway that a client with several addresses tries first.
type gatewayPreference struct {
	probeMu sync.Mutex // requests that begin together share one probe

	mu       sync.Mutex
	index    int       // index in Client.baseURLs
	chosenAt time.Time // zero: the gateway must be chosen again
}

// gatewayOrder returns the gateways in the order in which to try them.
func (c *Client) gatewayOrder(ctx context.Context) []*url.URL {
	if c.preference == nil {
		return c.baseURLs
	}
	c.preference.probeMu.Lock()
	defer c.preference.probeMu.Unlock()
	c.preference.mu.Lock()
	first, old := c.preference.index, time.Since(c.preference.chosenAt) > preferenceTTL
	c.preference.mu.Unlock()
	order := slices.Concat(c.baseURLs[first:], c.baseURLs[:first])
	if !old {
		return order
	}
	if best := c.findReadyGateway(ctx, order); best != nil {
		first = slices.Index(c.baseURLs, best)
	}
	c.preference.mu.Lock()
	c.preference.index, c.preference.chosenAt = first, time.Now()
	c.preference.mu.Unlock()
	return slices.Concat(c.baseURLs[first:], c.baseURLs[:first])
}

// skipGateway makes the next request begin at the gateway after the one that has failed at this URL.
func (c *Client) skipGateway(failed *url.URL) {
	if c.preference == nil {
		return
	}
	c.preference.mu.Lock()
	defer c.preference.mu.Unlock()
	if c.baseURLs[c.preference.index].Host == failed.Host {
		c.preference.index, c.preference.chosenAt = (c.preference.index+1)%len(c.baseURLs), time.Time{}
	}
}

// preferGateway makes the next request begin at a gateway that has answered.
func (c *Client) preferGateway(base *url.URL) {
	if c.preference == nil {
		return
	}
	c.preference.mu.Lock()
	defer c.preference.mu.Unlock()
	c.preference.index = slices.Index(c.baseURLs, base)
}

// findReadyGateway returns the first gateway that says that it is ready. If none does, it returns the first that has answered, or nil.
// It takes at most half of the time that ctx has left.
func (c *Client) findReadyGateway(ctx context.Context, order []*url.URL) (best *url.URL) {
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
		case <-time.After(min(nextProbeDelay, probeTimeout/time.Duration(len(order)))):
		}
	}
	return best
}

// readiness returns the status of a gateway's /readyz; 0: it does not answer. Closed keys do not count, because they
// are the same at all gateways.
func (c *Client) readiness(ctx context.Context, base *url.URL) int {
	probe := Request{Method: http.MethodHead, Path: "/readyz", Query: url.Values{"exclude": {"restore"}}}
	response, _, err := c.send(ctx, base, probe)
	if err != nil || response.Body.Close() != nil {
		return 0
	}
	return response.StatusCode
}

// retryableElsewhere reports whether another gateway may serve a request that has got this problem.
func (p *Problem) retryableElsewhere(r *Request) bool {
	switch p.Status {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return p.Outcome != "unknown" || !r.unsafeToRepeat()
	}
	return false
}
