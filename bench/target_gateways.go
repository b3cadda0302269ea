package bench

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"
)

// A gateway announces its stop some seconds before it closes its ports. Like a balancer, a target then leaves it until
// it is ready again. A gateway that fails without an announcement keeps getting requests, and they count as failures.

const (
	readinessInterval = 250 * time.Millisecond
	readinessTimeout  = time.Second
)

// readiness is the answer of a gateway to a probe.
type readiness uint8

const (
	notReady readiness = iota // also without an answer
	ready
	stopping
)

// gatewaySet has the connections to the addresses of a target, and uses those in turn.
type gatewaySet struct {
	pools []*connPool
	// probe asks for the readiness through a connection that the load cannot occupy.
	probe func(context.Context, *connPool) readiness
	// probesAlways is set for a protocol whose answers cannot announce a stop.
	probesAlways bool

	nextIndex atomic.Uint64
	probes    sync.WaitGroup
}

// gatewayState is what a gatewaySet knows about one address.
type gatewayState struct {
	set         *gatewaySet // nil: the address is not in one
	probeConn   *connPool
	left        atomic.Bool  // the gateway has announced its stop, and has not been ready since
	stops       atomic.Int64 // how often a probe has confirmed that
	probing     atomic.Bool
	nextProbeAt atomic.Int64 // Unix nanoseconds
	confirmed   bool         // the present stop is in stops; used only by the probe
}

func (s *gatewaySet) add(u *url.URL, c RESTConfig) {
	probeConfig := c
	probeConfig.Connections = 1
	for i := range countGateways(u.Hostname(), c) {
		p, probeConn := newConnPool(u, c), newConnPool(u, probeConfig)
		p.ipIndex, probeConn.ipIndex = i, i
		p.gateway.probeConn, p.gateway.set = probeConn, s
		s.pools = append(s.pools, p)
	}
}

func (s *gatewaySet) connPools() []*connPool { return s.pools }

func (s *gatewaySet) close() {
	s.probes.Wait()
	for _, p := range s.pools {
		p.close()
		p.gateway.probeConn.close()
	}
}

// next returns the next gateway in turn. If all have announced their stop, it uses them all.
func (s *gatewaySet) next() *connPool {
	if len(s.pools) == 1 {
		return s.pools[0]
	}
	for _, p := range s.pools {
		if s.probesAlways || p.gateway.left.Load() {
			s.probeIfDue(&p.gateway)
		}
	}
	first := s.nextIndex.Add(1)
	for i := range uint64(len(s.pools)) {
		if p := s.pools[(first+i)%uint64(len(s.pools))]; !p.gateway.left.Load() {
			s.nextIndex.Add(i) // otherwise its neighbour would get the whole share of a gateway that has left
			return p
		}
	}
	return s.pools[first%uint64(len(s.pools))]
}

// announceStop leaves a gateway at once. Servers close connections for other reasons too, so a probe follows, and a
// gateway that has just been ready stays in use.
func (g *gatewayState) announceStop() {
	if g.set != nil && len(g.set.pools) > 1 && time.Now().UnixNano() >= g.nextProbeAt.Load() {
		g.left.Store(true)
	}
}

// hasSubstitute reports whether the gateway has announced its stop, and another has not.
func (g *gatewayState) hasSubstitute() bool {
	return g.left.Load() && slices.ContainsFunc(g.set.pools, func(p *connPool) bool { return !p.gateway.left.Load() })
}

func (s *gatewaySet) probeIfDue(g *gatewayState) {
	if time.Now().UnixNano() < g.nextProbeAt.Load() || g.probing.Swap(true) {
		return
	}
	s.probes.Go(func() {
		defer g.probing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), readinessTimeout)
		defer cancel()
		state := s.probe(ctx, g.probeConn)
		g.nextProbeAt.Store(time.Now().Add(readinessInterval).UnixNano())
		if state != notReady {
			g.left.Store(state == stopping)
		}
		left := state != ready && g.left.Load()
		if left && !g.confirmed {
			g.stops.Add(1)
		}
		g.confirmed = left
	})
}

// unsentError is the error of a request of which no byte was sent, because its gateway was already stopping.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// send calls do with the next gateway. If that has announced its stop meanwhile, and no byte of the request was sent,
// another one gets the request. A request that may have arrived is never repeated.
func (s *gatewaySet) send(do func(*connPool) error) error {
	err := do(s.next())
	if _, unsent := errors.AsType[unsentError](err); unsent {
		err = do(s.next())
	}
	if unsent, ok := errors.AsType[unsentError](err); ok {
		return unsent.error
	}
	return err
}

// probeHTTP is the probe of REST. A server that does not know the path is no gateway, and announces nothing.
func probeHTTP(ctx context.Context, p *connPool) readiness {
	state := notReady
	_ = p.roundTrip(ctx, false, func(c *pooledConn) { // without an answer, it is not ready
		c.request.Header.SetRequestURI("/readyz")
	}, func(r *fasthttp.Response) error {
		if r.StatusCode() < http.StatusInternalServerError {
			state = ready
		}
		return nil
	})
	return state
}
