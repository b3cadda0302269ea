package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client/internal/near"
)

// limits holds the bounds for requests to one node.
type limits struct {
	requests, bytes int64
	largeValue      int           // values of this size or more use the large stream
	silent          time.Duration // time without answers after which the node gets a health check
	countsBytes     bool          // near reads need to know how many have arrived
}

// busyAfter is the RetryAfter of requests that the client refuses because too much already waits for the node.
const busyAfter = 50 * time.Millisecond

// node is one storage node at one address. Its connection has one stream for small requests and one for large values,
// so that small requests never wait behind large ones.
type node struct {
	id            ring.NodeID
	address       string
	via           ring.NodeID // the node that relays the connection; empty: it is direct
	limits        limits
	conn          *grpc.ClientConn
	client        kringv1.DataServiceClient
	small, large  *batchStream
	reads, writes *admission.Gate
	crowd         *admission.Budget // see enterCrowd
	answers       largeReads
	received      *atomic.Uint64 // bytes; 0 unless limits.countsBytes

	// What callers wait for now, within limits.
	requests, bytes atomic.Int64

	cancel context.CancelFunc
	// mu guards the start of the streams' goroutines against close.
	mu                     sync.Mutex
	ctx                    context.Context //nolint:containedctx // the streams' lifetime, ended by close
	running                sync.WaitGroup
	smallStart, largeStart sync.Once
}

func newNode(m *ring.Member, l limits, frames *atomic.Uint64, extra []grpc.DialOption) (*node, error) {
	received := new(atomic.Uint64)
	if l.countsBytes { // a dialer in extra replaces this one
		extra = slices.Concat([]grpc.DialOption{grpc.WithContextDialer(near.CountingDialer(received))}, extra)
	}
	conn, err := dial(m.Address, extra)
	if err != nil {
		return nil, err
	}
	client := kringv1.NewDataServiceClient(conn)
	n := &node{
		id: m.Node, address: m.Address, limits: l, conn: conn, client: client,
		small: newBatchStream(m.Node, conn, l.silent, frames), large: newBatchStream(m.Node, conn, l.silent, frames),
		reads: admission.NewNodeGate(), writes: admission.NewNodeGate(), received: received,
		crowd: admission.NewBudget(l.requests * 3 / 8), answers: largeReads{window: admission.NewBudget(largeWindow)},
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
		w.progress.Begin(n.received)
	}
	switch {
	case q.unary:
		n.single(ctx, w)
	case q.returnsValues():
		return n.read(ctx, q, w)
	default:
		n.do(ctx, w, n.isLarge(w))
	}
	return nil
}

// do sends w on one of the streams; see batchStream.do.
func (n *node) do(ctx context.Context, w *waiter, large bool) {
	if large {
		n.largeStart.Do(func() { n.start(n.large) })
		n.large.do(ctx, w)
		return
	}
	n.smallStart.Do(func() { n.start(n.small) })
	n.small.do(ctx, w)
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

// close ends the streams and the connection. Requests on the streams fail.
func (n *node) close() error {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.running.Wait()
	return n.conn.Close()
}
