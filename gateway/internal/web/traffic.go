package web

import (
	"cmp"
	"net/http"
	"net/url"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// sentBy returns a request that has only its token and the address of its sender.
func (srv *Server) sentBy(secret, sender string) traffic.Request {
	return traffic.Request{Token: srv.core.TokenName(secret), Address: sender}
}

// observe counts an answered request for keys, and audits it. broken says that the answer has not ended properly.
func (x *exchange) observe(broken bool) {
	r := x.request
	if x.inLines || needOf(r.Method, r.URL.Path) != needsKeys {
		return
	}
	writes := x.writes || x.uses == nil && isWrite(r) && r.Method != http.MethodOptions && r.URL.Path != api.WatchKeysPath && !judgedByBody(r.URL.Path)
	x.server.core.Traffic.Observe(writes, int(max(r.ContentLength, x.received)+x.written), func() traffic.Request {
		out := x.server.sentBy(tokenOf(r), x.server.proxies.senderOf(r))
		out.Outcome, out.Unchecked = cmp.Or(x.outcome, "ok"), x.caller.Client == "" || x.status == http.StatusForbidden && !x.writes
		if broken && x.outcome == "" {
			out.Outcome = kverr.Name(kverr.OutcomeUnknown)
		}
		if x.uses != nil {
			out.Uses = x.uses()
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
	q := query{u.Query()}
	for _, name := range []string{"prefix", "key"} {
		if key, _, err := keyParameter(&q, name); err == nil && len(key) > 0 {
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

// noteRestore makes observe see the keys of a restore or an import.
func (x *exchange) noteRestore(req *kringv1.RestoreKeysRequest) {
	x.writes, x.uses = true, func() (uses []traffic.Use) {
		for _, r := range req.GetRecords() {
			uses = append(uses, traffic.Use{Key: r.GetKey(), Writes: true, Operation: "restore"})
		}
		return uses
	}
}

// observe counts an answered line, and audits it.
func (b *batch) observe(op *lineOp, answer *batchAnswer) {
	b.server.core.Traffic.Observe(op.kind != client.OpGet, len(op.key)+len(op.value)+len(answer.text), func() traffic.Request {
		r := b.exchange.request
		out := b.server.sentBy(tokenOf(r), b.server.proxies.senderOf(r))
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
