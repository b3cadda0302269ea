package admin

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/role/restoring"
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
	first, err := a.firstKey(ctx, client.Range{Prefix: req.GetPrefix()})
	if err == nil && first >= ownkeys.RangeStart && first < ownkeys.RangeEnd {
		first, err = a.firstKey(ctx, client.Range{Prefix: req.GetPrefix(), Start: []byte(ownkeys.RangeEnd)})
	}
	return &kringv1.CheckRangeResponse{HasKeys: first != ""}, err
}

// firstKey returns the first key of a range, or "".
func (a *Admin) firstKey(ctx context.Context, r client.Range) (string, error) {
	r.Limit = 1
	for item, err := range a.core.Client.Scan(restoring.WithPass(ctx, 0), r) {
		return string(item.Key), err
	}
	return "", nil
}
