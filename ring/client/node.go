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

// nodeLimits holds the bounds for requests to one node.
type nodeLimits struct {
	maxRequests, maxBytes int64
	largeValueBytes       int           // values of this size or more use the large stream
	silenceTimeout        time.Duration // time without answers after which the node gets a health check
}

// mediumValue returns the size from which a request uses the large stream while the small one is busy.
func (l *nodeLimits) mediumValue() int { return l.largeValueBytes / 8 }

// busyRetryDelay is the RetryAfter of requests that the client refuses because too much already waits for the node.
const busyRetryDelay = 50 * time.Millisecond

// node is one storage node at one address. It has one stream for small requests, and one for large values.
type node struct {
	id                       ring.NodeID
	address                  string
	relayNode                ring.NodeID // the node that relays the connection; empty: it is direct
	limits                   nodeLimits
	windows                  linkWindows
	conn                     connection // carries small requests
	bulkConn, feedConn       connection // bulkConn carries large values and pages; feedConn carries watches
	client                   kringv1.DataServiceClient
	smallStream, largeStream *batchStream
	gates                    *admission.Gates  // shared by all nodes
	fairShareBudget          *admission.Budget // see acquireFairShare
	largeReads               largeReads

	// What callers wait for now, within limits.
	inFlightRequests, inFlightBytes atomic.Int64

	cancel context.CancelFunc
	// mu guards the start of the streams' goroutines against close.
	mu                     sync.Mutex
	ctx                    context.Context //nolint:containedctx // the streams' lifetime, ended by close
	running                sync.WaitGroup
	smallStart, largeStart sync.Once
}

func newNode(m *ring.Member, p *pool, relay flow.Dialer) (_ *node, err error) {
	n := &node{
		id: m.Node, address: m.Address, limits: p.limits, windows: p.windows,
		gates: p.gates, fairShareBudget: admission.NewBudget(p.limits.maxRequests * 3 / 8),
	}
	for _, conn := range []*connection{&n.conn, &n.bulkConn, &n.feedConn} {
		if *conn, err = newConnection(m.Address, relay, p.dialOptions); err != nil {
			return nil, err // only the first can fail, because all have the same options
		}
	}
	n.client = kringv1.NewDataServiceClient(n.conn)
	n.smallStream = newBatchStream(m.Node, n.conn, p.limits.silenceTimeout, p.framesSent)
	n.largeStream = newBatchStream(m.Node, n.bulkConn, p.limits.silenceTimeout, p.framesSent)
	n.largeStream.healthCheck = func(ctx context.Context) error {
		if n.largeStream.hasBytesInFlight(p.limits.largeValueBytes) { // the check would wait behind them, and their progress is not visible here
			return checkHealth(ctx, n.conn)
		}
		return checkHealth(ctx, n.bulkConn)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n, nil
}

// maxSmallTxnParts is the largest number of parts of a transaction on the stream for small requests. A node handles the frames of a
// stream in order, so other requests would wait while it checks and reads thousands of keys.
const maxSmallTxnParts = 256

// isLarge reports whether a request itself is too large for the stream for small ones.
func (n *node) isLarge(w *waiter) bool {
	parts := len(w.request.Parts)
	return len(w.request.Value) >= n.limits.largeValueBytes || parts > 0 && w.bytes >= n.limits.largeValueBytes || parts > maxSmallTxnParts
}

// roundTrip sends w on the stream for its size and that of its answer. After an error, it has no answer and no effect.
func (n *node) roundTrip(ctx context.Context, q *call, w *waiter) *kverr.Error {
	if w.request.Near {
		w.progress.Begin(&n.conn.meter.Received)
	}
	switch {
	case q.unary:
		n.sendUnary(ctx, w)
	case q.returnsValues():
		return n.read(ctx, q, w)
	case !w.hasReservation && (q.bulk || n.isLarge(w)): // a reservation would end while its write waits
		return n.sendLarge(ctx, q, w, w.bytes)
	default: // many values of medium size would delay small requests as a large one does
		n.sendOnStream(ctx, w, n.isLarge(w) || w.bytes >= n.limits.mediumValue() && n.smallStream.hasBytesInFlight(n.limits.largeValueBytes/2))
	}
	return nil
}

// sendOnStream sends w on one of the streams; see batchStream.do.
func (n *node) sendOnStream(ctx context.Context, w *waiter, large bool) {
	s, started := n.smallStream, &n.smallStart
	if large {
		s, started = n.largeStream, &n.largeStart
	}
	started.Do(func() { n.startStream(s) })
	if w.isJobRead {
		s.doForJob(ctx, w)
	} else {
		s.do(ctx, w)
	}
}

// startStream runs s until close.
func (n *node) startStream(s *batchStream) {
	if !n.spawn(func() { s.run(n.ctx) }) {
		s.refuseRequests(errNodeGone)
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

// withdrawMisrouted withdraws requests that wait here for partitions for which t names another primary; see
// batchStream.withdrawMisrouted.
func (n *node) withdrawMisrouted(t *ring.Table, now time.Time) (count int, waits bool) {
	small, smallWaits := n.smallStream.withdrawMisrouted(t, now)
	large, largeWaits := n.largeStream.withdrawMisrouted(t, now)
	return small + large, smallWaits || largeWaits
}

// reserveCapacity reserves room for a request of this many bytes, or returns an error if there is none. After success, the caller
// must call releaseCapacity.
func (n *node) reserveCapacity(bytes int) *kverr.Error {
	if n.inFlightRequests.Add(1) > n.limits.maxRequests {
		n.inFlightRequests.Add(-1)
		return kverr.Retry(kverr.Busy, busyRetryDelay, "too many requests are waiting for node "+string(n.id))
	}
	// If no other request waits, this one is admitted whatever its size. Otherwise, a large one could never be sent.
	if now := n.inFlightBytes.Add(int64(bytes)); now > n.limits.maxBytes && now > int64(bytes) {
		n.inFlightRequests.Add(-1)
		n.inFlightBytes.Add(int64(-bytes))
		return kverr.Retry(kverr.Busy, busyRetryDelay, "too many bytes are waiting for node "+string(n.id))
	}
	return nil
}

func (n *node) releaseCapacity(bytes int) {
	n.inFlightRequests.Add(-1)
	n.inFlightBytes.Add(int64(-bytes))
}

// sendUnary sends w in its own gRPC call, as a baseline for measuring the streams.
func (n *node) sendUnary(ctx context.Context, w *waiter) {
	w.resetResponse()
	ctx, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	w.request.TimeoutMillis = timeoutMillis(time.Until(w.deadline))
	resp, err := n.client.Single(ctx, &w.request)
	if err != nil {
		w.err, w.maybeDelivered = nodeError(err), !isWrongCluster(err)
		return
	}
	w.response, w.sharesFrame = resp, false
}

// isWrongCluster reports whether a call failed because a node of another cluster has the address now.
func isWrongCluster(err error) bool { return kverr.CodeOf(kverr.FromGRPC(err)) == kverr.WrongCluster }

// nodeError returns the error of a call to a node. If another cluster has the node's address, the node is unavailable
// until the partition map has its new one.
func nodeError(err error) *kverr.Error {
	if isWrongCluster(err) {
		return kverr.Newf(kverr.Unavailable, "the node's address changes: %v", kverr.FromGRPC(err))
	}
	return kverr.As(kverr.FromGRPC(err))
}

// isRefusing reports whether a stream of n refuses requests now.
func (n *node) isRefusing() bool { return n.smallStream.isRefusing() || n.largeStream.isRefusing() }

// close ends the streams and the connections. Requests on the streams fail.
func (n *node) close() error {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.running.Wait()
	return errors.Join(n.conn.Close(), n.bulkConn.Close(), n.feedConn.Close())
}
