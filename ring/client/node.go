package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/flow"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// limits holds the bounds for requests to one node.
type limits struct {
	requests, bytes int64
	largeValue      int           // values of this size or more use the large stream
	silent          time.Duration // time without answers after which the node gets a health check
}

// mediumValue returns the size from which a request uses the large stream while the small one is busy.
func (l *limits) mediumValue() int { return l.largeValue / 8 }

// busyAfter is the RetryAfter of requests that the client refuses because too much already waits for the node.
const busyAfter = 50 * time.Millisecond

// node is one storage node at one address. It has one stream for small requests, and one for large values.
type node struct {
	id            ring.NodeID
	address       string
	via           ring.NodeID // the node that relays the connection; empty: it is direct
	limits        limits
	links         links
	conn          connection // for small requests
	bulk, feeds   connection // for large values and pages, and for watches
	client        kringv1.DataServiceClient
	small, large  *batchStream
	reads, writes *admission.Gate
	crowd         *admission.Budget // see enterCrowd
	answers       largeReads

	// What callers wait for now, within limits.
	requests, bytes atomic.Int64

	cancel context.CancelFunc
	// mu guards the start of the streams' goroutines against close.
	mu                     sync.Mutex
	ctx                    context.Context //nolint:containedctx // the streams' lifetime, ended by close
	running                sync.WaitGroup
	smallStart, largeStart sync.Once
}

func newNode(m *ring.Member, p *pool, relay flow.Dialer) (_ *node, err error) {
	n := &node{
		id: m.Node, address: m.Address, limits: p.limits, links: p.links,
		reads: admission.NewNodeGate(), writes: admission.NewNodeGate(), crowd: admission.NewBudget(p.limits.requests * 3 / 8),
	}
	for _, conn := range []*connection{&n.conn, &n.bulk, &n.feeds} {
		if *conn, err = newConnection(m.Address, relay, p.extra); err != nil {
			return nil, err // only the first can fail, because all have the same options
		}
	}
	n.client = kringv1.NewDataServiceClient(n.conn)
	n.small = newBatchStream(m.Node, n.conn, p.limits.silent, p.frames)
	n.large = newBatchStream(m.Node, n.bulk, p.limits.silent, p.frames)
	n.large.alive = func(ctx context.Context) error {
		if n.large.uploads(p.limits.largeValue) { // the check would wait behind them, and their progress is not visible here
			return signOfLife(ctx, n.conn)
		}
		return signOfLife(ctx, n.bulk)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n, nil
}

// manyParts is the largest number of parts of a transaction on the stream for small requests. A node handles the frames of a
// stream in order, so other requests would wait while it checks and reads thousands of keys.
const manyParts = 256

// isLarge reports whether a request itself is too large for the stream for small ones.
func (n *node) isLarge(w *waiter) bool {
	parts := len(w.request.Parts)
	return len(w.request.Value) >= n.limits.largeValue || parts > 0 && w.bytes >= n.limits.largeValue || parts > manyParts
}

// exchange sends w on the stream for its size and that of its answer. After an error, it has no answer and no effect.
func (n *node) exchange(ctx context.Context, q *call, w *waiter) *kverr.Error {
	if w.request.Near {
		w.progress.Begin(&n.conn.meter.Received)
	}
	switch {
	case q.unary:
		n.single(ctx, w)
	case q.returnsValues():
		return n.read(ctx, q, w)
	case !w.reserved && (q.bulk || n.isLarge(w)): // a reservation would end while its write waits
		return n.doLarge(ctx, q, w, w.bytes)
	default: // many values of medium size would delay small requests as a large one does
		n.do(ctx, w, n.isLarge(w) || w.bytes >= n.limits.mediumValue() && n.small.uploads(n.limits.largeValue/2))
	}
	return nil
}

// do sends w on one of the streams; see batchStream.do.
func (n *node) do(ctx context.Context, w *waiter, large bool) {
	s, started := n.small, &n.smallStart
	if large {
		s, started = n.large, &n.largeStart
	}
	started.Do(func() { n.start(s) })
	if w.ofJob {
		s.doForJob(ctx, w)
	} else {
		s.do(ctx, w)
	}
}

// start runs s until close.
func (n *node) start(s *batchStream) {
	if !n.spawn(func() { s.run(n.ctx) }) {
		s.refuse(errMoved)
	}
}

// spawn runs f in a goroutine for which close waits. It returns false if the node is closed.
func (n *node) spawn(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		return false
	}
	n.running.Go(f)
	return true
}

// withdraw withdraws requests that wait here for partitions for which t names another primary; see
// batchStream.withdraw.
func (n *node) withdraw(t *ring.Table, now time.Time) (count int, waits bool) {
	small, smallWaits := n.small.withdraw(t, now)
	large, largeWaits := n.large.withdraw(t, now)
	return small + large, smallWaits || largeWaits
}

// admit reserves room for a request of this many bytes, or returns an error if there is none. After success, the caller
// must call release.
func (n *node) admit(bytes int) *kverr.Error {
	if n.requests.Add(1) > n.limits.requests {
		n.requests.Add(-1)
		return kverr.Retry(kverr.Busy, busyAfter, "too many requests are waiting for node "+string(n.id))
	}
	// If no other request waits, this one is admitted whatever its size. Otherwise, a large one could never be sent.
	if now := n.bytes.Add(int64(bytes)); now > n.limits.bytes && now > int64(bytes) {
		n.requests.Add(-1)
		n.bytes.Add(int64(-bytes))
		return kverr.Retry(kverr.Busy, busyAfter, "too many bytes are waiting for node "+string(n.id))
	}
	return nil
}

func (n *node) release(bytes int) {
	n.requests.Add(-1)
	n.bytes.Add(int64(-bytes))
}

// single sends w in its own gRPC call, as a baseline for measuring the streams.
func (n *node) single(ctx context.Context, w *waiter) {
	w.clear()
	ctx, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	w.request.TimeoutMillis = timeoutMillis(time.Until(w.deadline))
	resp, err := n.client.Single(ctx, &w.request)
	if err != nil {
		w.err, w.sent = nodeError(err), !ofAnotherCluster(err)
		return
	}
	w.response, w.shared = resp, false
}

// ofAnotherCluster reports whether a call failed because a node of another cluster has the address now.
func ofAnotherCluster(err error) bool { return kverr.CodeOf(kverr.FromGRPC(err)) == kverr.WrongCluster }

// nodeError returns the error of a call to a node. If another cluster has the node's address, the node is unavailable
// until the partition map has its new one.
func nodeError(err error) *kverr.Error {
	if ofAnotherCluster(err) {
		return kverr.Newf(kverr.Unavailable, "the node's address changes: %v", kverr.FromGRPC(err))
	}
	return kverr.As(kverr.FromGRPC(err))
}

// refuses reports whether a stream of n refuses requests now.
func (n *node) refuses() bool { return n.small.refuses() || n.large.refuses() }

// close ends the streams and the connections. Requests on the streams fail.
func (n *node) close() error {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.running.Wait()
	return errors.Join(n.conn.Close(), n.bulk.Close(), n.feeds.Close())
}
