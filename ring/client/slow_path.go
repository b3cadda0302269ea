package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/ring"
)

// The link between this client and one node may be slow while the node is well. The coordinators cannot see that. So the client
// compares the latency of its requests between the nodes. If one stands out, it races the direct path against a relay through
// another node, and uses the relay for as long as that is much faster. A node that is slow itself is slow on both paths.

const (
	latencyApart = 10 * time.Millisecond // between the starts of two samples of a stream
	latencyEvery = time.Second           // between two comparisons
	// A node is raced if it has stood out in slowLooks of the last keptLooks comparisons.
	slowLooks, keptLooks = 2, 8
	// A race sends racePings health checks on each path, racePause apart. That is enough to meet a loss of a few percent.
	racePings = 100
	racePause = 10 * time.Millisecond
	raceFor   = 2 * time.Second
	// A loss that TCP repairs only after a timeout delays one check by more than lossStall. The direct path loses if that happens
	// lossStalls times more often than on the relay.
	lossStall  = 150 * time.Millisecond
	lossStalls = 2
	// If the relay loses, the next race for that node follows after a growing pause.
	raceAgainBase = 4 * time.Second
	raceAgainMax  = 2 * time.Minute
	// A relay ends after it has lost so many races in a row.
	relayRaces     = 3
	relayRaceApart = 2 * time.Second
	// lingerFor is how long requests on a path that works may take to finish, after another path has replaced it.
	lingerFor = 2 * time.Second
)

// muchSlower reports whether a exceeds b both by a time and by a factor.
func muchSlower(a, b time.Duration) bool { return a >= 10*time.Millisecond+3*b }

// latency samples the requests of a stream, one at a time. A sample counts by its duration, so that a stall weighs as much as the
// requests that it holds up. The stream's mutex guards it.
type latency struct {
	id          uint64 // of the request that is measured; 0: none
	sent        time.Time
	sum, weight float64
}

// send notes that a request goes out. It replaces a sample whose answer was lost.
func (l *latency) send(id uint64, now time.Time) {
	if since := now.Sub(l.sent); l.id == 0 && since >= latencyApart || since >= silentAfter {
		l.id, l.sent = id, now
	}
}

func (l *latency) answered() {
	took := time.Since(l.sent)
	weight := max(took, latencyApart).Seconds()
	l.id, l.sum, l.weight = 0, l.sum+weight*float64(took), l.weight+weight
}

// takeLatency returns the mean latency since the last call; 0: no request was answered.
func (s *batchStream) takeLatency() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.latency
	if l.weight == 0 {
		return 0
	}
	mean := time.Duration(l.sum / l.weight)
	l.sum, l.weight = 0, 0
	return mean
}

// suspicion is what watchLatency remembers of a node.
type suspicion struct {
	looks []bool // whether the node stood out in the last comparisons
	pause backoff.Backoff
	next  time.Time // earliest time of the next race
}

// watchLatency compares the nodes until the client closes. It runs one race at a time.
func (d *detours) watchLatency() {
	suspects := map[ring.NodeID]*suspicion{}
	for backoff.Pause(d.ctx, latencyEvery) {
		nodes, means := *d.pool.nodes.Load(), map[ring.NodeID]time.Duration{}
		for id, n := range nodes {
			if mean := n.small.takeLatency(); mean > 0 && n.via == "" {
				means[id] = mean
			}
		}
		if id := suspect(suspects, means, time.Now()); id != "" {
			d.tryRelay(nodes[id], means)
		}
	}
}

// suspect notes one comparison, and returns a node for which a race is due; empty: none.
func suspect(suspects map[ring.NodeID]*suspicion, means map[ring.NodeID]time.Duration, now time.Time) (due ring.NodeID) {
	var usual time.Duration
	if len(means) > 1 {
		sorted := slices.Sorted(maps.Values(means))
		usual = sorted[(len(sorted)-1)/2]
	}
	for id, mean := range means {
		if suspects[id] == nil && muchSlower(mean, usual) {
			suspects[id] = &suspicion{pause: backoff.Backoff{Base: raceAgainBase, Max: raceAgainMax}}
		}
	}
	for id, s := range suspects {
		s.looks = append(s.looks[max(len(s.looks)+1-keptLooks, 0):], muchSlower(means[id], usual))
		slow := len(slices.DeleteFunc(slices.Clone(s.looks), func(stood bool) bool { return !stood }))
		switch {
		case now.Before(s.next):
		case slow == 0:
			delete(suspects, id)
		case slow >= slowLooks && s.looks[len(s.looks)-1] && due == "":
			due, s.next = id, now.Add(s.pause.Exact())
		}
	}
	return due
}

// tryRelay moves the requests for n to a relay, if that wins a race.
func (d *detours) tryRelay(n *node, means map[ring.NodeID]time.Duration) {
	m := d.pool.up(n.id, n.address)
	if m == nil {
		return
	}
	others := slices.DeleteFunc(d.pool.direct(n.id), func(via *node) bool {
		other := d.pool.up(via.id, via.address)
		return other == nil || other.Sidelined
	})
	if len(others) == 0 {
		return
	}
	via := slices.MinFunc(others, func(a, b *node) int { return cmp.Compare(means[a.id], means[b.id]) })
	if !d.relayWins(m, via) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil || d.active[n.id] != nil {
		return
	}
	one := &detour{Detour: Detour{Node: n.id, Via: via.id, Since: time.Now()}, address: n.address, again: make(chan struct{}, 1)}
	d.active[n.id] = one
	d.running.Go(func() {
		d.relayWhileFaster(one, m, via)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.active, one.Node)
	})
}

// relayWhileFaster returns to the direct path when the relay has lost its advantage or fails.
func (d *detours) relayWhileFaster(one *detour, m *ring.Member, via *node) {
	d.pool.linger(one.Node)
	d.pool.use(one, m, via)
	for lost := 0; lost < relayRaces && m != nil; {
		select {
		case <-d.ctx.Done():
			return
		case <-one.again:
			lost = relayRaces
		case <-time.After(relayRaceApart):
			lost++
			if d.relayWins(m, via) {
				lost = 0
			}
		}
		m = d.pool.up(one.Node, one.address)
	}
	d.pool.linger(one.Node)
	d.pool.use(one, m, nil)
}

// relayWins races the two paths to m, over new connections. The health checks go out in pairs, so that both paths meet the same
// pauses of m. If a path fails, the relay has not won: a direct path that is broken gets its detour in another way.
func (d *detours) relayWins(m *ring.Member, via *node) bool {
	ctx, cancel := context.WithTimeout(d.ctx, pathTimeoutMax)
	defer cancel()
	straight, err := dial(m.Address, d.pool.extra)
	if err != nil {
		return false
	}
	defer straight.Close() // the time is all that counts
	around, err := dial(m.Address, append(slices.Clone(d.pool.extra), grpc.WithContextDialer(relayed(via.conn, m.Node))))
	if err != nil {
		return false
	}
	defer around.Close()
	conns := [2]*grpc.ClientConn{straight, around}
	if _, ok := pingBoth(ctx, conns); !ok { // opens the connections
		return false
	}
	var direct, relay, pings time.Duration
	stalls := 0
	for began := time.Now(); pings < racePings && time.Since(began) < raceFor; pings++ {
		took, ok := pingBoth(ctx, conns)
		if !ok || !backoff.Pause(ctx, racePause) {
			return false
		}
		direct, relay = direct+took[0], relay+took[1]
		if (took[0] - took[1]).Abs() >= lossStall {
			stalls += cmp.Compare(took[0], took[1])
		}
	}
	return pings > 1 && muchSlower(direct/pings, relay/pings) || stalls >= lossStalls && direct > relay
}

// pingBoth makes a health check on both connections at once.
func pingBoth(ctx context.Context, conns [2]*grpc.ClientConn) (took [2]time.Duration, ok bool) {
	var failures [2]error
	var running sync.WaitGroup
	began := time.Now()
	for i, conn := range conns {
		running.Go(func() {
			failures[i] = signOfLife(ctx, conn)
			took[i] = time.Since(began)
		})
	}
	running.Wait()
	return took, failures[0] == nil && failures[1] == nil
}

// linger lets the requests on the present path to a node finish when that path is replaced.
func (p *pool) linger(id ring.NodeID) {
	if n := (*p.nodes.Load())[id]; n != nil {
		n.lingers.Store(true)
	}
}

// awaitIdle returns when no caller waits for n any more, after lingerFor, or when ctx ends.
func (n *node) awaitIdle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lingerFor)
	defer cancel()
	for backoff.Pause(ctx, racePause) {
		if n.requests.Load() == 0 {
			return
		}
	}
}
