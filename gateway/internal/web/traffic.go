package web

import (
	"cmp"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/clientstats"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// newTrafficRequest returns a request that has only its token and the address of its sender.
func (srv *Server) newTrafficRequest(secret, sender string) traffic.Request {
	return traffic.Request{Token: srv.core.TokenName(secret), Address: sender}
}

// observeTraffic counts an answered request for keys, and audits it.
func (srv *Server) observeTraffic(x *exchange.Exchange, broken bool) {
	r := x.Request
	if x.ObservedPerLine || requiredAccess(r.Method, r.URL.Path) != needsKeyRights {
		return
	}
	writes := x.WriteAuthorized || x.TrafficUses == nil && exchange.IsWrite(r) && r.Method != http.MethodOptions && r.URL.Path != api.WatchKeysPath && !admin.HandlerAuthorizes(r.URL.Path)
	srv.core.Traffic.Observe(writes, int(max(r.ContentLength, x.BytesReceived)+x.BytesWritten), func() traffic.Request {
		out := srv.newTrafficRequest(exchange.TokenOf(r), srv.proxies.clientAddressOf(r))
		out.Outcome, out.Unauthorized = cmp.Or(x.Outcome, "ok"), x.Caller.Client == "" || x.Status == http.StatusForbidden && !x.WriteAuthorized
		if broken && x.Outcome == "" {
			out.Outcome = kverr.Name(kverr.OutcomeUnknown)
		}
		if x.TrafficUses != nil {
			out.Accesses = x.TrafficUses()
		} else {
			out.Accesses = trafficUsesOfURL(r.Method, r.URL, writes)
		}
		return out
	})
}

// trafficUsesOfURL returns the key or the prefix that a URL names.
func trafficUsesOfURL(method string, u *url.URL, writes bool) []traffic.KeyAccess {
	if key, err := keyFromPath(u); err == nil {
		return []traffic.KeyAccess{{Key: key, Writes: writes, Operation: method}}
	}
	q := exchange.Query{Values: u.Query()}
	for _, name := range []string{"prefix", "key"} {
		if key, _, err := q.Key(name); err == nil && len(key) > 0 {
			return []traffic.KeyAccess{{Key: key, Prefix: name == "prefix", Writes: writes, Operation: method}}
		}
	}
	return nil
}

func trafficUseOf(kind client.OpKind, key []byte) traffic.KeyAccess {
	u := traffic.KeyAccess{Key: key, Prefix: kind == client.OpDeletePrefix, Writes: kind != client.OpGet && kind != client.OpCheck}
	for name, k := range opKinds {
		if k == kind && name != "" {
			u.Operation = name
		}
	}
	return u
}

// observe counts an answered line with its latency, and audits it.
func (b *batch) observe(op *lineOp, answer *batchAnswer, began time.Time) {
	took := core.NoLatency
	if op.authorized {
		took = time.Since(began)
	}
	b.server.core.ObserveLatency(took, answer.err != nil && clientstats.IsFailure(answer.err.Code))
	bytes := len(op.key) + len(op.value) + len(answer.text) + len(answer.value)
	b.server.core.Traffic.Observe(op.kind != client.OpGet, bytes, func() traffic.Request {
		r := b.exchange.Request
		out := b.server.newTrafficRequest(exchange.TokenOf(r), b.server.proxies.clientAddressOf(r))
		out.Accesses, out.Outcome = []traffic.KeyAccess{trafficUseOf(op.kind, op.key)}, "ok"
		if answer.err != nil {
			out.Outcome, out.Unauthorized = kverr.Name(answer.err.Code), !op.authorized
		}
		return out
	})
}

// observeRefusal counts a request that its connection has refused.
func (srv *Server) observeRefusal(h httpconn.PlainHead, sender string) {
	writes := h.Method != http.MethodGet
	srv.core.Traffic.Observe(writes, h.BodyBytes, func() traffic.Request {
		out := srv.newTrafficRequest(string(h.Token), sender)
		out.Unauthorized = true
		if u, err := url.ParseRequestURI(string(h.Target)); err == nil {
			out.Accesses = trafficUsesOfURL(h.Method, u, writes)
		}
		return out
	})
}
