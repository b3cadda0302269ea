package admin

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

func (a *Admin) restoreRangeRoutes(routes exchange.Routes) {
	routes.Add(api.RestoreRangePath, backupRoute(a, authorizeRange, a.checkRange), http.MethodPost)
}

func authorizeRange(h *access.Holder, req *kringv1.CheckRangeRequest) error {
	return h.List(req.GetPrefix(), nil, nil)
}

// checkRange reports whether a range has keys of users, even while it is closed.
func (a *Admin) checkRange(
	ctx context.Context, _ *access.Holder, req *kringv1.CheckRangeRequest,
) (*kringv1.CheckRangeResponse, error) {
	if req.GetFence() != 0 {
		b, err := a.core.Client.Backups()
		if err != nil {
			return nil, err
		}
		if _, err := b.AwaitFence(ctx, &kringv1.AwaitFenceRequest{Number: req.GetFence()}); err != nil {
			return nil, err
		}
	}
	for _, r := range []client.Range{{End: []byte(ownkeys.RangeStart)}, {Start: []byte(ownkeys.RangeEnd)}} {
		r.Prefix, r.Limit = req.GetPrefix(), 1
		for _, err := range a.core.Client.Scan(restoring.WithPass(ctx), r) {
			return &kringv1.CheckRangeResponse{HasKeys: err == nil}, err
		}
	}
	return new(kringv1.CheckRangeResponse), nil
}
