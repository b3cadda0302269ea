package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/proto/kverr"
)

// Bulk data has its own connection to each node, so that small requests do not wait in its sockets. All those
// connections share the client's link, so one window for each direction admits the transfers to all nodes.

// maxUnmeteredReads bounds the large reads of several keys that are in flight. A gateway counts their memory only when
// they have arrived, so a fast link must not admit more.
const maxUnmeteredReads = 12

// linkWindows has these windows.
type linkWindows struct{ send, receive *admission.Link }

// connection is a connection to a member. It opens at its first call.
type connection struct {
	*grpc.ClientConn
	meter *flow.Meter
}

// newConnection returns a connection, which is direct if relay is nil. If extra has a dialer, the meter of a direct
// connection shows no progress.
func newConnection(address string, relay flow.Dialer, extra []grpc.DialOption) (connection, error) {
	meter := new(flow.Meter)
	options := slices.Concat([]grpc.DialOption{grpc.WithContextDialer(meter.WrapDialer(flow.TCP()))}, extra)
	if relay != nil {
		options = append(options, grpc.WithContextDialer(meter.WrapDialer(relay)))
	}
	conn, err := dial(address, options)
	return connection{conn, meter}, err
}

// transferBulk runs a transfer on the connection for bulk data, in its turn. Each node has its own turns, so that one that is
// slow does not fill the window.
func (n *node) transferBulk(ctx context.Context, link *admission.Link, r admission.Request, transfer func() int) *kverr.Error {
	r.Client = admission.CallerOf(ctx).Client + "\x00" + string(n.id)
	switch err := link.Transfer(ctx, r, n.bulkConn.meter, transfer); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return contextError(ctx)
	}
	return kverr.Retry(kverr.Busy, time.Second, "too many large values wait for the network or for node "+string(n.id)+
		": the request was not sent; send fewer at once, or allow more time")
}

// sendLarge sends w on the stream for large values. bytes is the size to expect of it or of its answer.
func (n *node) sendLarge(ctx context.Context, q *call, w *waiter, bytes int) *kverr.Error {
	r := admission.Request{Cost: bytes, Deadline: w.deadline, Resumed: w.hasReservation, StartedAt: q.readStartedAt}
	if w.request.Near { // its deadline moves up to this limit while the node's data arrives
		r.Deadline = w.progress.MaxDeadline
		w.progress.Begin(&n.bulkConn.meter.Received)
	}
	link := n.windows.send
	if q.returnsValues() {
		w.turn.Leave() // small reads do not wait for the link
		link = n.windows.receive
		if len(q.parts) > 0 {
			r.Cost = max(bytes, link.Limit()/maxUnmeteredReads)
		}
	}
	left := time.Until(w.deadline)
	if w.isJobRead { // Its timeout pauses in the queue.
		r.Deadline = time.Now().Add(trickle.MaxWait)
		defer progress.Observe(ctx, &n.bulkConn.meter.Received)()
	}
	return n.transferBulk(ctx, link, r, func() int {
		if w.isJobRead {
			w.deadline = time.Now().Add(left)
		}
		n.sendOnStream(ctx, w, true)
		switch {
		case w.err != nil && w.err.Code == kverr.Deadline && !w.isJobRead && bytes >= n.limits.largeValueBytes:
			explained := *w.err
			explained.Message += fmt.Sprintf("; %s may need longer on this network: allow more time", wording.Size(uint64(bytes)))
			w.err = &explained
			return 0
		case w.err != nil || kverr.Retryable(w.response.GetCode()):
			return 0
		}
		return w.bytes + bytesOfValues(w.response)
	})
}
