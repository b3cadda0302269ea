package web

import (
	"net/http"
	"strings"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/gateway/internal/web/dashboard"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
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
	case path == "/livez", path == "/readyz", path == "/writablez",
		reads && (path == "/" || path == openAPIPath || strings.HasPrefix(path, dashboard.Path)):
		return needsNothing
	case path == api.KeysPath, path == api.BatchPath, path == api.WatchKeysPath, path == api.ElementsPath, path == api.UsagePath, admin.JudgedByBody(path),
		namesKey(path):
		return needsKeys
	case path == "/v1/cluster/copies", path == api.BusyPath, path == "/v1/cluster/recover", strings.HasPrefix(path, api.TokensPath), !reads:
		return needsAdmin
	case path == api.CheckPath, strings.HasPrefix(path, admin.DebugPath):
		return needsAdmin
	}
	return needsToken
}

// authorize judges every request before its handler runs. It logs administrative requests, and at most one refused
// request a second.
func (srv *Server) authorize(x *exchange.Exchange, r *http.Request) error {
	needed := needOf(r.Method, r.URL.Path)
	if needed == needsNothing {
		return nil
	}
	if r.Header["Authorization"] == nil {
		srv.core.Anonymous.Inc()
	}
	x.Use = accessUse(needed, r.URL.Path)
	h, err := x.Rights()
	if err == nil && h == nil {
		return nil // there are no tokens
	}
	if err == nil {
		err = allow(h, needed, r)
	}
	switch {
	case err != nil:
		srv.core.Caller(exchange.TokenOf(r)).LogRefusal(err, "method", r.Method, "from", srv.proxies.senderOf(r), "request_id", x.ID())
	case needed == needsAdmin && r.Method != http.MethodGet && r.Method != http.MethodHead:
		srv.core.Log.Info("an administrator calls", "audit", true, "method", r.Method, "path", r.URL.Path, "by", h.Name(),
			"from", srv.proxies.senderOf(r), "request_id", x.ID())
	}
	return err
}

// allow returns an error unless h may make the request. Listings and batches name their keys in the query or in the body,
// so their handlers ask Rights as well.
func allow(h *access.Holder, needed need, r *http.Request) error {
	if err := h.Take(); err != nil {
		return err
	}
	switch {
	case needed == needsAdmin:
		return h.Admin()
	case !namesKey(r.URL.Path):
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

// accessUse returns what a request wants from the list of tokens.
func accessUse(needed need, path string) core.Use {
	use := core.ForKeys
	if needed == needsToken {
		use |= core.ForState
	}
	if needed != needsKeys && !strings.HasPrefix(path, admin.DebugPath) {
		use |= core.ForCoordinators
	}
	return use
}

// mayRun returns an error unless the sender of a batch may run one of its operations.
func mayRun(caller *core.Caller, op *lineOp) error {
	if op.kind == client.OpGet || op.kind == client.OpCheck {
		return caller.Read(op.key)
	}
	return caller.Write(op.key)
}

// mayRunNext is mayRun for batches without a fixed size. Each operation counts as a request.
func mayRunNext(caller *core.Caller, op *lineOp) error {
	if err := caller.Take(); err != nil {
		return err
	}
	return mayRun(caller, op)
}
