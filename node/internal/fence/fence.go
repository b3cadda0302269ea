// Package fence refuses the requests that the cluster's fence forbids, and proves that the earlier writes have ended.
package fence

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Gate admits the writes of one node. The zero value knows no fence, and admits nothing. It is safe for concurrent use.
type Gate struct {
	current          atomic.Pointer[Permit]
	highestPeerFence atomic.Uint64           // the highest number of a closed fence that a peer has named
	pauses           atomic.Pointer[[]pause] // replaced under mu

	mu              sync.Mutex
	drainingPermits []*Permit // earlier permits that may still have writes
	aheadOfMap      bool      // the node obeys a later fence than its partition map has
}

// Permit counts the unanswered writes that one fence has admitted.
type Permit struct {
	fence          ring.Fence
	writesInFlight atomic.Int64
}

// Release ends one admitted write. p may be nil.
func (p *Permit) Release() {
	if p != nil {
		p.writesInFlight.Add(-1)
	}
}

var errFenceUnknown = kverr.Retry(kverr.Unavailable, wire.RetryAfter, "this node does not know yet whether the cluster is read-only")

var errAheadOfCoordinators = kverr.New(kverr.Conflict, "this node knows a later role of the cluster than the coordinators, whose directories were probably "+
	"set back: stop them all, and run 'kring coordinator rebuild' or 'kring coordinator restore'")

// Set adopts the fence of a new partition map, unless the one on the node's disk is later.
func (g *Gate) Set(mapped, kept ring.Fence) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := role.NewerFence(kept, mapped)
	g.aheadOfMap = f != mapped
	old := g.current.Load()
	if old != nil && old.fence == f {
		return
	}
	g.current.Store(&Permit{fence: f})
	if old != nil {
		g.drainingPermits = slices.DeleteFunc(append(g.drainingPermits, old), isDrained)
	}
}

// CurrentFence returns the present fence. Before the first Set, it returns the zero value.
func (g *Gate) CurrentFence() ring.Fence {
	if p := g.current.Load(); p != nil {
		return p.fence
	}
	return ring.Fence{}
}

// refusesWrites reports whether a fence refuses writes that an earlier one may have admitted: those of clients, or
// those of a range's earlier owner.
func refusesWrites(f ring.Fence) bool { return f.Closed() || f.Restoring != "" }

func isDrained(p *Permit) bool { return p.writesInFlight.Load() == 0 }

// ObservePeerFence takes the result of a peer's ClosedFenceNumber. A handover can make a node primary before its
// partition map arrives. If the node was cut off while the fence was closed, only its peers can tell it of that in
// time.
func (g *Gate) ObservePeerFence(number uint64) {
	for old := g.highestPeerFence.Load(); number > old && !g.highestPeerFence.CompareAndSwap(old, number); {
		old = g.highestPeerFence.Load()
	}
}

// ClosedFenceNumber returns the number of the newest fence that this node has heard of, or 0 if that fence is open.
func (g *Gate) ClosedFenceNumber() uint64 {
	switch p, heard := g.current.Load(), g.highestPeerFence.Load(); {
	case p == nil || heard > p.fence.Number:
		return heard
	case refusesWrites(p.fence):
		return p.fence.Number
	}
	return 0
}

// Exempt reports whether a request passes every fence. A gateway stores where a SCAN continues, so that other gateways can continue it.
// Such keys hold no data.
func Exempt(req *kringv1.Request) bool {
	return req.Fence == 0 && (req.Op == kringv1.Op_OP_PUT || req.Op == kringv1.Op_OP_DELETE) && bytes.HasPrefix(req.Key, []byte(ownkeys.CursorsPrefix))
}

// MayBeRetry reports whether an earlier request may have applied this write. A closed fence then must not deny it unseen.
func MayBeRetry(req *kringv1.Request) bool {
	return req.Fence == 0 && (req.Attempt > 1 || len(req.IdempotencyKey) > 0)
}

// AdmitWrite admits a write, or returns why the node refuses it. number is Request.fence. The caller calls Release
// after the answer.
func (g *Gate) AdmitWrite(number uint64) (*Permit, *kverr.Error) {
	for {
		p := g.current.Load()
		switch {
		case p == nil:
			return nil, wire.ErrNoMap
		case max(number, g.highestPeerFence.Load()) > p.fence.Number:
			return nil, errFenceUnknown
		case number == 0 && p.fence.Closed():
			return nil, kverr.New(kverr.ReadOnly, p.fence.Reason())
		case number != 0 && !restoring.IsOwner(p.fence, number):
			return nil, restoring.ErrNotOwner
		}
		p.writesInFlight.Add(1)
		if g.current.Load() == p { // so a later Set sees this write
			return p, nil
		}
		p.Release()
	}
}

// awaitDrained returns the fence once it has at least this number. If it refuses writes, all those of earlier fences
// are then answered.
func (g *Gate) awaitDrained(ctx context.Context, number uint64) (f ring.Fence, err error) {
	var ahead bool
	err = poll(ctx, "it does not know the fence yet, or earlier writes are still in flight", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		p := g.current.Load()
		if p == nil {
			return false
		}
		f, ahead, g.drainingPermits = p.fence, g.aheadOfMap, slices.DeleteFunc(g.drainingPermits, isDrained)
		return !ahead && f.Number >= number && (!refusesWrites(f) || len(g.drainingPermits) == 0)
	})
	if ahead {
		return f, errAheadOfCoordinators
	}
	return f, err
}
