package client

import (
	"cmp"
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A node sends the answers of a stream in order, and a small request can have a large answer. So a read on the stream
// for small requests has a limit. If the node finds more, the client repeats the read on the stream for large values.
// There, the callers take turns by the bytes that they expect.

// defaultLargeReadBytes is what a read counts for if the node has not named its size.
const defaultLargeReadBytes = 256 << 10

// largeReads is the state of a node's large answers.
type largeReads struct {
	// sizes has the sizes of recent large answers, each below a part of its read's hash. A repeated read so saves the
	// first try.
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

// read is roundTrip for a call that returns values. It returns an error if the read has got no turn.
func (n *node) read(ctx context.Context, q *call, w *waiter) *kverr.Error {
	hash := maphash.Bytes(hashSeed, q.key) + uint64(len(q.parts))
	slot := &n.largeReads.sizes[hash%uint64(len(n.largeReads.sizes))]
	expected := 0
	if known := slot.Load(); known&^sizeMask == hash&^sizeMask {
		expected = int(known & sizeMask)
	}
	defer func() { w.request.RepeatsRead = false }()
	if expected == 0 {
		expected = n.readSmall(ctx, q, w)
	}
	if len(q.parts) == 0 && expected > 0 && !admission.CanFitBytes(ctx, expected) {
		return errNoMemory
	}
	if expected > 0 {
		if err := n.sendLarge(ctx, q, w, expected); err != nil {
			return err
		}
	}
	if bytes := bytesOfValues(w.response); bytes >= n.limits.largeValueBytes {
		slot.Store(hash&^sizeMask | uint64(bytes))
	} else if expected > 0 && w.err == nil {
		slot.Store(0)
	}
	return nil
}

// readSmall tries a read with a limit. If the answer is larger, it returns the bytes to expect, and otherwise 0.
func (n *node) readSmall(ctx context.Context, q *call, w *waiter) (expected int) {
	if n.isLarge(w) {
		return defaultLargeReadBytes
	}
	limit := min(n.limits.largeValueBytes, MaxAtomicBytes)
	if len(q.parts) == 0 && n.inFlightRequests.Load() == 1 { // the value delays only requests that follow before it has arrived
		limit = max(limit, defaultLargeReadBytes)
	}
	// A second try for a reservation would delay its next holder.
	if w.hasReservation || 0 < q.readLimit && q.readLimit <= limit {
		n.sendOnStream(ctx, w, false)
		return 0
	}
	w.request.ReadLimit = uint32(limit)
	n.sendOnStream(ctx, w, false)
	w.request.ReadLimit = uint32(q.readLimit)
	if w.err != nil || w.response.GetCode() != kverr.ValueTooLarge {
		return 0
	}
	w.request.RepeatsRead = true
	return cmp.Or(int(w.response.GetValueBytes()), min(cmp.Or(q.readLimit, defaultLargeReadBytes), defaultLargeReadBytes))
}
