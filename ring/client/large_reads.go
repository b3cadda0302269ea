package client

import (
	"cmp"
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A node sends the answers of a stream in order, and a small request can have a large answer. So a read on the stream
// for small requests has a limit. If the node finds more, the client repeats the read on the stream for large values.
// There, the callers take turns by the bytes that they expect.

const (
	// largeWindow bounds the bytes of large answers that one node owes. It is three windows of a gRPC stream.
	largeWindow = 6 << 20
	// largeTurn is how long a read counts. After that, it probably waits for a lock or a failover.
	largeTurn = 2 * time.Second
	// unknownLarge is what a read counts for if the node has not named its size.
	unknownLarge = 1 << 20
)

// largeReads is the state of a node's large answers.
type largeReads struct {
	window *admission.Budget
	// sizes has the sizes of recent large answers, each below a part of its read's hash. A repeated read so saves the
	// first try. For the single keys of a node of an earlier release, which ignores the limit, it is the only sign.
	sizes [1024]atomic.Uint64
}

const sizeMask = 1<<28 - 1

var hashSeed = maphash.MakeSeed()

// returnsValues reports whether the answer to q can be large.
func (q *call) returnsValues() bool {
	return q.op == kringv1.Op_OP_GET || len(q.parts) > 0 && q.parts[0].GetOp() == kringv1.Op_OP_GET
}

func bytesOfValues(r *kringv1.Response) int {
	bytes := len(r.GetValue())
	for _, s := range r.GetStates() {
		bytes += len(s.GetValue())
	}
	return bytes
}

// read is do for a call that returns values. It returns an error if the read has got no turn.
func (n *node) read(ctx context.Context, q *call, w *waiter) *kverr.Error {
	hash := maphash.Bytes(hashSeed, q.key) + uint64(len(q.parts))
	slot := &n.answers.sizes[hash%uint64(len(n.answers.sizes))]
	expected := 0
	if known := slot.Load(); known&^sizeMask == hash&^sizeMask {
		expected = int(known & sizeMask)
	}
	if expected == 0 {
		expected = n.readSmall(ctx, q, w)
	}
	if expected > 0 {
		if err := n.readLarge(ctx, w, expected); err != nil {
			return err
		}
	}
	if bytes := bytesOfValues(w.response); bytes >= n.limits.largeValue {
		slot.Store(hash&^sizeMask | uint64(bytes))
	} else if expected > 0 && w.err == nil {
		slot.Store(0)
	}
	return nil
}

// readSmall tries a read with a limit. If the answer is larger, it returns the bytes to expect, and otherwise 0.
func (n *node) readSmall(ctx context.Context, q *call, w *waiter) (expected int) {
	if n.isLarge(w) {
		return unknownLarge
	}
	limit := min(n.limits.largeValue, MaxAtomicBytes)
	// One value delays no other request if there is none. A second try for a reservation would delay its next holder.
	alone := len(q.parts) == 0 && n.requests.Load() == 1
	if alone || w.reserved || 0 < q.readLimit && q.readLimit <= limit {
		n.do(ctx, w, false)
		return 0
	}
	w.request.ReadLimit = uint32(limit)
	n.do(ctx, w, false)
	w.request.ReadLimit = uint32(q.readLimit)
	if w.err != nil || w.response.GetCode() != kverr.ValueTooLarge {
		return 0
	}
	return cmp.Or(int(w.response.GetValueBytes()), min(cmp.Or(q.readLimit, unknownLarge), unknownLarge))
}

// readLarge sends a read on the stream for large values, in its caller's turn.
func (n *node) readLarge(ctx context.Context, w *waiter, expected int) *kverr.Error {
	deadline := w.deadline
	if w.request.Near { // its deadline moves up to this limit while the node's data arrives
		deadline = w.progress.Limit
	}
	ticket, err := n.answers.window.Enter(ctx, admission.Request{
		Caller: admission.CallerOf(ctx), Cost: min(expected, largeWindow/3), Deadline: deadline, Resumes: w.reserved,
		Gone: func() bool { return !time.Now().Before(deadline) },
	})
	if err != nil {
		return n.noTurn(ctx, err)
	}
	leave := sync.OnceFunc(ticket.Leave)
	defer leave()
	defer time.AfterFunc(largeTurn, leave).Stop()
	n.do(ctx, w, true)
	return nil
}
