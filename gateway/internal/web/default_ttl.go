package web

import (
	"context"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// DefaultTTLs is implemented by a Control that can also change default TTLs, such as *client.Coordinators.
type DefaultTTLs interface {
	SetDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error)
}

func viewDefaultTTLs(rules ring.DefaultTTLs) api.DefaultTTLs {
	all := api.DefaultTTLs{Rules: []api.DefaultTTL{}}
	for r := range rules.All() {
		v := api.DefaultTTL{Prefix: r.Prefix, TTL: api.NoTTL}
		if !utf8.ValidString(r.Prefix) {
			v.Prefix, v.PrefixBase64 = "", exchange.EncodeBase64([]byte(r.Prefix))
		}
		if r.Millis != 0 {
			v.TTL = (time.Duration(r.Millis) * time.Millisecond).String()
		}
		all.Rules = append(all.Rules, v)
	}
	return all
}

func (srv *Server) listDefaultTTLs(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	table := srv.core.Client.Table()
	if table == nil {
		return srv.core.Client.NoTable()
	}
	return x.SendJSON(viewDefaultTTLs(table.Settings.DefaultTTLs))
}

// changeDefaultTTL serves PUT and DELETE. Both may be repeated.
func (srv *Server) changeDefaultTTL(x *exchange.Exchange, r *http.Request) error {
	req := &kringv1.SetDefaultTTLRequest{Rule: &kringv1.DefaultTTL{}, Remove: r.Method == http.MethodDelete}
	parameters := []string{"prefix", "prefix_base64"}
	if !req.Remove {
		parameters = append(parameters, "ttl")
	}
	ctx, cancel, q, err := srv.ask(x, r, parameters...)
	if err != nil {
		return err
	}
	defer cancel()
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
	if srv.defaultTTLs == nil {
		return kverr.New(kverr.Unavailable, "this gateway cannot change default TTLs")
	}
	resp, err := srv.defaultTTLs.SetDefaultTTL(ctx, req)
	if t := srv.core.Client.Table(); err != nil && t != nil && t.Settings.Level < ring.DefaultTTLLevel { // older coordinators lack the call
		return kverr.Newf(kverr.UpgradeFirst, "default TTLs need cluster level %d, and the level is %d: once all members run this release, "+
			"run 'kring level raise'", ring.DefaultTTLLevel, t.Settings.Level)
	}
	if err != nil {
		return err
	}
	return x.SendJSON(viewDefaultTTLs(ringpb.ToDefaultTTLs(resp.GetRules())))
}
