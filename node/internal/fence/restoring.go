package fence

import (
	"context"
	"slices"

	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Closes reports whether a request touches a key that is closed for a restore. For a write, the caller must first hold
// a Permit, so that AwaitFence waits for the writes that have passed an earlier fence.
func (g *Gate) Closes(req *kringv1.Request) bool {
	p := g.current.Load()
	if p == nil || !restoring.ClosesAny(p.fence) || req.Restore || req.Fence != 0 {
		return false
	}
	closesPart := func(part *kringv1.Request_Part) bool { return restoring.ClosesKey(p.fence, part.Key) }
	return restoring.ClosesKey(p.fence, req.Key) || slices.ContainsFunc(req.Parts, closesPart)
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
