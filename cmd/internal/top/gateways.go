package top

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/redact"
)

// gatewayPool sends requests to one gateway until it fails, and then to the next one, in a circle.
type gatewayPool struct {
	clients []*rest.Client

	mu           sync.Mutex
	states       []Gateway
	currentIndex int
	switched     chan struct{} // closed when another gateway becomes the current one
}

func newGatewayPool(addresses []string, o rest.Options) (*gatewayPool, error) {
	g := &gatewayPool{switched: make(chan struct{})}
	for _, a := range addresses {
		c, err := rest.NewWithOptions([]string{a}, o)
		if err != nil {
			return nil, err
		}
		shown := strings.TrimPrefix(redact.Address(strings.TrimSpace(a)), "http://")
		g.clients, g.states = append(g.clients, c), append(g.states, Gateway{Address: shown})
	}
	if len(g.clients) == 0 {
		_, err := rest.New(nil)
		return nil, err
	}
	return g, nil
}

func (g *gatewayPool) close() {
	for _, c := range g.clients {
		c.Close()
	}
}

// current returns the gateway to which requests go now. switched is closed when another one takes its place.
func (g *gatewayPool) current() (index int, c *rest.Client, switched <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.currentIndex, g.clients[g.currentIndex], g.switched
}

// recordResult records the result of a request to a gateway. If the current gateway has failed, the next one becomes the
// current one.
func (g *gatewayPool) recordResult(index int, failure string, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &g.states[index]
	if failure != "" && s.Error == "" {
		s.FailingSince = now
	}
	s.Error = failure
	if failure != "" && index == g.currentIndex && len(g.clients) > 1 {
		g.currentIndex = (g.currentIndex + 1) % len(g.clients)
		close(g.switched)
		g.switched = make(chan struct{})
	}
}

// probeUnreachable tries the unreachable gateways, except the current one, so that the screen shows when they are back.
func (g *gatewayPool) probeUnreachable(ctx context.Context, timeout time.Duration) {
	states, asked := g.list()
	for i := range states {
		if i == asked || states[i].Error == "" {
			continue
		}
		one, cancel := context.WithTimeout(ctx, timeout)
		_, err := g.clients[i].Cluster(one)
		cancel()
		if ctx.Err() == nil {
			g.recordResult(i, failureText(err, timeout), time.Now())
		}
	}
}

func (g *gatewayPool) list() (states []Gateway, asked int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return append([]Gateway(nil), g.states...), g.currentIndex
}
