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

// accessLevel is what a request needs to be allowed.
type accessLevel uint8

const (
	needsNothing   accessLevel = iota
	needsToken                 // any valid one
	needsKeyRights             // rights to the keys that the request names
	needsAdmin
)

// requiredAccess returns what a request for a path needs. Everything that is not in the table can be called by administrators
// only.
func requiredAccess(method, path string) accessLevel {
	reads := method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
	switch {
	case path == "/livez", path == "/readyz", path == "/writablez",
		reads && (path == "/" || path == openAPIPath || strings.HasPrefix(path, dashboard.Path)):
		return needsNothing
	case isDataPath(path), path == api.UsagePath, admin.HandlerAuthorizes(path):
		return needsKeyRights
	case path == "/v1/cluster/copies", path == api.BusyPath, path == "/v1/cluster/recover", strings.HasPrefix(path, api.TokensPath), !reads:
		return needsAdmin
	case path == api.CheckPath, strings.HasPrefix(path, admin.DebugPath):
		return needsAdmin
	}
	return needsToken
}

// isDataPath reports whether applications read, write or watch keys at a path.
func isDataPath(path string) bool {
	return isKeyPath(path) || path == api.KeysPath || path == api.BatchPath || path == api.WatchKeysPath ||
		path == api.ElementsPath
}

// authorize checks every request before its handler runs. It logs administrative requests, and at most one refused
// request a second.
func (srv *Server) authorize(x *exchange.Exchange, r *http.Request) error {
	needed := requiredAccess(r.Method, r.URL.Path)
	if needed == needsNothing {
		return nil
	}
	if r.Header["Authorization"] == nil {
		srv.core.AnonymousRequests.Inc()
	}
	x.AccessPurpose = accessPurpose(needed, r.URL.Path)
	h, err := x.Rights()
	if err == nil && h == nil {
		return nil // there are no tokens
	}
	if err == nil {
		err = checkAccess(h, needed, r)
	}
	switch {
	case err != nil:
		srv.core.Caller(exchange.TokenOf(r)).LogRefusal(err, "method", r.Method, "from", srv.proxies.clientAddressOf(r), "request_id", x.ID())
	case needed == needsAdmin && r.Method != http.MethodGet && r.Method != http.MethodHead:
		srv.core.Log.Info("an administrator calls", "audit", true, "method", r.Method, "path", r.URL.Path, "by", h.Name(),
			"from", srv.proxies.clientAddressOf(r), "request_id", x.ID())
	}
	return err
}

// checkAccess returns an error unless h may make the request. Listings and batches name their keys in the query or in the body,
// so their handlers ask Rights as well.
func checkAccess(h *access.Holder, needed accessLevel, r *http.Request) error {
	if err := h.Take(); err != nil {
		return err
	}
	switch {
	case needed == needsAdmin:
		return h.Admin()
	case !isKeyPath(r.URL.Path):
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

// accessPurpose returns what a request wants from the list of tokens.
func accessPurpose(needed accessLevel, path string) core.AccessPurpose {
	use := core.ForKeys
	if needed == needsToken {
		use |= core.ForState
	}
	if needed != needsKeyRights && !strings.HasPrefix(path, admin.DebugPath) {
		use |= core.ForCoordinators
	}
	return use
}

// authorizeOp returns an error unless the sender of a batch may run one of its operations.
func authorizeOp(caller *core.Caller, op *lineOp) error {
	if op.kind == client.OpGet || op.kind == client.OpCheck {
		return caller.CheckRead(op.key)
	}
	return caller.CheckWrite(op.key)
}

// authorizeBatchOp is authorizeOp for batches without a fixed size. Each operation counts as a request.
func authorizeBatchOp(caller *core.Caller, op *lineOp) error {
	if !op.countedAgainstRate {
		if err := caller.CheckRate(); err != nil {
			return err
		}
	}
	return authorizeOp(caller, op)
}
