package fence

import (
	"context"
	"slices"

	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// CheckRanges refuses a client's request for a closed key, a restore's write to the keys of another one, and a write to
// a paused prefix. A write passes its Permit, so that AwaitFence waits for it if it has passed an earlier fence.
func (g *Gate) CheckRanges(req *kringv1.Request, write *Permit) *kverr.Error {
	if write != nil && g.isPaused(req) {
		return errPaused
	}
	p := g.current.Load()
	if p == nil || p.fence.Restoring == "" && !p.fence.Loading {
		return nil
	}
	switch isClient := !req.Restore && req.Fence == 0; {
	case isClient && touches(req, func(key []byte) bool { return restoring.ClosesKey(p.fence, key) }):
		return restoring.ErrClosed
	case isClient || write == nil:
	case touches(req, func(key []byte) bool { return restoring.HasOtherOwner(p.fence, key, req.Fence) }):
		return restoring.ErrNotOwner
	}
	return nil
}

// touches reports whether a request has a key that passes a test.
func touches(req *kringv1.Request, test func(key []byte) bool) bool {
	return test(req.Key) || slices.ContainsFunc(req.Parts, func(p *kringv1.Request_Part) bool { return test(p.Key) })
}

// GuardListings returns a server that refuses the listings which overlap a closed range, and passes on all other calls.
func (g *Gate) GuardListings(server kringv1.DataServiceServer) kringv1.DataServiceServer {
	return listingGuard{server, g}
}

type listingGuard struct {
	kringv1.DataServiceServer
	gate *Gate
}

func (l listingGuard) Scan(ctx context.Context, req *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	f := l.gate.CurrentFence()
	if !restoring.ClosesAny(f) || req.GetRestore() || req.GetPositions() {
		return l.DataServiceServer.Scan(ctx, req)
	}
	closes := func(one *kringv1.ScanRequest_Listing) bool {
		return restoring.ClosesRange(f, string(one.GetFrom()), string(one.GetTo()))
	}
	switch shared := req.GetListings(); {
	case slices.ContainsFunc(shared, closes): // the client repeats each listing alone, and only closed ones fail
		return &kringv1.ScanResponse{Listings: slices.Repeat([]*kringv1.ScanResponse{{Alone: true}}, len(shared))}, nil
	case len(shared) == 0 && restoring.ClosesRange(f, string(req.GetFrom()), string(req.GetTo())):
		return nil, kverr.ToGRPC(restoring.ErrClosed)
	}
	return l.DataServiceServer.Scan(ctx, req)
}
