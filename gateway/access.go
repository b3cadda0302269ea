package gateway

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// need is what a request needs to be allowed.
type need uint8

const (
	needsNothing need = iota
	needsToken        // any valid one
	needsKeys         // rights to the keys that the request names
	needsAdmin
)

// needOf returns what a request for a path needs. Everything that is not in the table can be called by administrators
// only.
func needOf(method, path string) need {
	reads := method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
	switch {
	case path == "/livez", path == "/readyz", reads && (path == "/" || path == openAPIPath || strings.HasPrefix(path, dashboardPath)):
		return needsNothing
	case path == api.KeysPath, path == api.BatchPath, path == api.WatchKeysPath, judgedByBody(path),
		strings.HasPrefix(path, keyPrefix), strings.HasPrefix(path, keyBase64Prefix):
		return needsKeys
	case path == "/v1/cluster/copies", path == api.BusyPath, path == "/v1/cluster/recover", strings.HasPrefix(path, tokensPath), !reads:
		return needsAdmin
	case path == api.CheckPath, strings.HasPrefix(path, debugPath):
		return needsAdmin
	}
	return needsToken
}

// tokenOf returns the token in a request's header; empty: none.
func tokenOf(r *http.Request) string {
	if lines := r.Header["Authorization"]; len(lines) == 1 {
		if kind, token, ok := strings.Cut(lines[0], " "); ok && strings.EqualFold(kind, "Bearer") {
			return strings.TrimSpace(token)
		}
		return basicToken(r)
	}
	return ""
}

// authorize judges every request before its handler runs. It logs administrative requests, and at most one refused
// request a second.
func (g *Gateway) authorize(x *exchange, r *http.Request) error {
	needed := needOf(r.Method, r.URL.Path)
	if needed == needsNothing {
		return nil
	}
	if r.Header["Authorization"] == nil {
		g.metrics.anonymous.Inc()
	}
	h, err := g.holder(r)
	if err == nil && h == nil {
		return nil // there are no tokens
	}
	if err == nil {
		err = allow(h, needed, r)
	}
	switch {
	case err != nil:
		g.refusals.Do(func() {
			g.log.Warn("refused a request", "audit", true, "method", r.Method, "by", g.access.Load().NameOf(tokenOf(r)),
				"from", r.RemoteAddr, "request_id", x.id(), "reason", err)
		})
	case needed == needsAdmin && r.Method != http.MethodGet && r.Method != http.MethodHead:
		g.log.Info("an administrator calls", "audit", true, "method", r.Method, "path", r.URL.Path, "by", h.Name(), "from", r.RemoteAddr,
			"request_id", x.id())
	}
	return err
}

// allow returns an error unless h may make the request. Listings and batches name their keys in the query or in the body,
// so their handlers ask holder as well.
func allow(h *access.Holder, needed need, r *http.Request) error {
	if err := h.Take(); err != nil {
		return err
	}
	switch {
	case needed == needsAdmin:
		return h.Admin()
	case needed != needsKeys || r.URL.Path == api.KeysPath || r.URL.Path == api.BatchPath || r.URL.Path == api.WatchKeysPath,
		judgedByBody(r.URL.Path):
		return nil
	}
	key, err := keyFromPath(r.URL)
	if err != nil {
		return nil //nolint:nilerr // the handler refuses the key with a better error
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return h.Read(key)
	}
	return h.Write(key)
}

// holder returns the present rights of the sender of a request. They end when the token is revoked or expires.
func (g *Gateway) holder(r *http.Request) (*access.Holder, error) {
	list := g.tokens()
	if list == nil && !g.open(r) {
		list = g.awaitAccess(r.Context())
	}
	if list == nil && g.checkedAgain(r) {
		list = g.access.Load()
	}
	if list == nil && !g.open(r) {
		if opening, ok := g.config.Client.(interface{ NotReady() string }); ok && opening.NotReady() != "" {
			return nil, kverr.Retry(kverr.Unavailable, time.Second, "this gateway has not found its cluster yet: "+opening.NotReady())
		}
		return nil, kverr.Retry(kverr.Unavailable, time.Second, unknownAccess)
	}
	if list.Version() == 0 {
		return nil, nil
	}
	return list.Find(tokenOf(r), time.Now())
}

// mayRun returns an error unless the sender of a batch may run one of its operations.
func (g *Gateway) mayRun(r *http.Request, op *lineOp) error {
	h, err := g.holder(r)
	switch {
	case err != nil:
		return err
	case op.kind == client.OpGet || op.kind == client.OpCheck:
		return h.Read(op.key)
	}
	return h.Write(op.key)
}

// mayRunNext is mayRun for batches without a fixed size. Each operation counts as a request.
func (g *Gateway) mayRunNext(r *http.Request, op *lineOp) error {
	h, err := g.holder(r)
	if err == nil {
		err = h.Take()
	}
	if err != nil {
		return err
	}
	return g.mayRun(r, op)
}

// tokens returns the list of tokens of the cluster that this gateway belongs to; nil: not known. The first partition map
// names that cluster. Before, a coordinator of another cluster may have sent the list.
func (g *Gateway) tokens() *access.List {
	list, table := g.access.Load(), g.config.Client.Table()
	if list == nil || table == nil || !list.Of(table.Settings.ClusterID) {
		return nil
	}
	return list
}

// checkedAgain reports whether the coordinators check the token of a request themselves. Without a partition map, such a
// request may therefore use a list of tokens from any cluster. So operators can watch a secure cluster form.
func (g *Gateway) checkedAgain(r *http.Request) bool {
	return g.config.Secure && g.config.Client.Table() == nil && needOf(r.Method, r.URL.Path) != needsKeys &&
		!strings.HasPrefix(r.URL.Path, debugPath)
}

// found returns a channel that is closed once the gateway belongs to a cluster; nil: it does from its start.
func (g *Gateway) found() <-chan struct{} {
	if o, ok := g.config.Client.(interface{ found() <-chan struct{} }); ok {
		return o.found()
	}
	return nil
}

func (o *Opening) found() <-chan struct{} {
	o.begun()
	return o.opened
}

// accessGrace is how long after the start of a gateway requests wait for the list of tokens. Usually, the first heartbeat
// brings it within milliseconds.
const accessGrace = 2 * time.Second

// awaitAccess waits for the list of tokens while the gateway has only just started.
func (g *Gateway) awaitAccess(ctx context.Context) *access.List {
	timer := time.NewTimer(time.Until(g.started.Add(accessGrace)))
	defer timer.Stop()
	select {
	case <-g.learned:
	case <-timer.C:
	case <-ctx.Done():
	case <-g.ending:
	}
	return g.tokens()
}

const unknownAccess = "this gateway does not know the tokens yet: no coordinator leads, and too few nodes know them"

// open reports whether a request is allowed although the gateway does not know the list of tokens. Without heartbeats,
// there is no list. Without identities and a partition map, requests can only read what the cluster waits for.
func (g *Gateway) open(r *http.Request) bool {
	if g.config.Heartbeat == nil {
		return true
	}
	table := g.config.Client.Table()
	return !g.config.Secure && (table == nil || !table.Formed()) && needOf(r.Method, r.URL.Path) == needsToken
}

// forwarding returns the context for calls to the coordinators. It has the token of the request, because the gateway's
// own certificate allows no administrative calls.
func (g *Gateway) forwarding(r *http.Request) context.Context {
	if !g.config.Secure {
		return r.Context() // a plain connection would reveal the token
	}
	return guard.WithToken(r.Context(), tokenOf(r))
}
