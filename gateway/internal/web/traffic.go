package web

import (
	"cmp"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// sentBy returns a request that has only its token and the address of its sender.
func (srv *Server) sentBy(secret, sender string) traffic.Request {
	return traffic.Request{Token: srv.core.TokenName(secret), Address: sender}
}

// observe counts an answered request for keys, and audits it.
func (srv *Server) observe(x *exchange.Exchange, broken bool) {
	r := x.Request
	if x.InLines || needOf(r.Method, r.URL.Path) != needsKeys {
		return
	}
	writes := x.Writes || x.Uses == nil && exchange.IsWrite(r) && r.Method != http.MethodOptions && r.URL.Path != api.WatchKeysPath && !admin.JudgedByBody(r.URL.Path)
	srv.core.Traffic.Observe(writes, int(max(r.ContentLength, x.Received)+x.Written), func() traffic.Request {
		out := srv.sentBy(exchange.TokenOf(r), srv.proxies.senderOf(r))
		out.Outcome, out.Unchecked = cmp.Or(x.Outcome, "ok"), x.Caller.Client == "" || x.Status == http.StatusForbidden && !x.Writes
		if broken && x.Outcome == "" {
			out.Outcome = kverr.Name(kverr.OutcomeUnknown)
		}
		if x.Uses != nil {
			out.Uses = x.Uses()
		} else {
			out.Uses = usesOfURL(r.Method, r.URL, writes)
		}
		return out
	})
}

// usesOfURL returns the key or the prefix that a URL names.
func usesOfURL(method string, u *url.URL, writes bool) []traffic.Use {
	if key, err := keyFromPath(u); err == nil {
		return []traffic.Use{{Key: key, Writes: writes, Operation: method}}
	}
	q := exchange.Query{Values: u.Query()}
	for _, name := range []string{"prefix", "key"} {
		if key, _, err := q.Key(name); err == nil && len(key) > 0 {
			return []traffic.Use{{Key: key, Prefix: name == "prefix", Writes: writes, Operation: method}}
		}
	}
	return nil
}

func useOf(kind client.OpKind, key []byte) traffic.Use {
	u := traffic.Use{Key: key, Prefix: kind == client.OpDeletePrefix, Writes: kind != client.OpGet && kind != client.OpCheck}
	for name, k := range opKinds {
		if k == kind && name != "" {
			u.Operation = name
		}
	}
	return u
}

// observe counts an answered line with its latency, and audits it.
func (b *batch) observe(op *lineOp, answer *batchAnswer, began time.Time) {
	if op.allowed {
		b.server.core.Observe(time.Since(began), answer.outage)
	}
	bytes := len(op.key) + len(op.value) + len(answer.text) + len(answer.value)
	b.server.core.Traffic.Observe(op.kind != client.OpGet, bytes, func() traffic.Request {
		r := b.exchange.Request
		out := b.server.sentBy(exchange.TokenOf(r), b.server.proxies.senderOf(r))
		out.Uses, out.Outcome = []traffic.Use{useOf(op.kind, op.key)}, "ok"
		if answer.failed {
			out.Outcome, out.Unchecked = kverr.Name(answer.code), !op.allowed
		}
		return out
	})
}

// observeRefusal counts a request that its connection has refused.
func (srv *Server) observeRefusal(h httpconn.PlainHead, sender string) {
	writes := h.Method != http.MethodGet
	srv.core.Traffic.Observe(writes, h.Body, func() traffic.Request {
		out := srv.sentBy(string(h.Token), sender)
		out.Unchecked = true
		if u, err := url.ParseRequestURI(string(h.Target)); err == nil {
			out.Uses = usesOfURL(h.Method, u, writes)
		}
		return out
	})
}
