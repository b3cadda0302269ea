package admin

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/ringpb"
)

func (a *Admin) listDefaultTTLs(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	table := a.core.Client.Table()
	if table == nil {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(api.DefaultTTLsOf(table.Settings.DefaultTTLs))
}

// changeDefaultTTL serves PUT and DELETE. Both may be repeated.
func (a *Admin) changeDefaultTTL(ctx context.Context, x *exchange.Exchange, q exchange.Query) error {
	req := &kringv1.SetDefaultTTLRequest{Rule: &kringv1.DefaultTTL{}, Remove: x.Request.Method == http.MethodDelete}
	var err error
	if req.Rule.Prefix, _, err = q.Key("prefix"); err != nil {
		return err
	}
	if len(req.Rule.Prefix) == 0 {
		return kverr.New(kverr.BadRequest, "give prefix= with the first part of the keys, such as cache/")
	}
	if !req.Remove {
		ttl, err := exchange.ParseNewTTL(q.Get("ttl"))
		if err != nil {
			return err
		}
		req.Rule.Millis = uint64(ttl.Milliseconds())
	}
	resp, err := a.config.Control.SetDefaultTTL(ctx, req)
	if err != nil {
		return err
	}
	return x.SendJSON(api.DefaultTTLsOf(ringpb.ToDefaultTTLs(resp.GetRules())))
}
