package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

func viewDefaultTTLs(rules ring.DefaultTTLs) api.DefaultTTLs {
	all := api.DefaultTTLs{Rules: []api.DefaultTTL{}}
	for r := range rules.All() {
		v := api.DefaultTTL{TTL: api.NoTTL}
		v.Prefix, v.PrefixBase64 = exchange.TextOrBase64([]byte(r.Prefix))
		if r.Millis != 0 {
			v.TTL = (time.Duration(r.Millis) * time.Millisecond).String()
		}
		all.Rules = append(all.Rules, v)
	}
	return all
}

func (a *Admin) listDefaultTTLs(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	table := a.core.Client.Table()
	if table == nil {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(viewDefaultTTLs(table.Settings.DefaultTTLs))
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
	return x.SendJSON(viewDefaultTTLs(ringpb.ToDefaultTTLs(resp.GetRules())))
}
