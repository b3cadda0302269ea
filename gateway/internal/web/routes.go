package web

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/dashboard"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
)

// addRoutes adds all routes but those of package admin. The wildcard in the routes of keys only selects the handler, which takes the key from the
// URL.
func (srv *Server) addRoutes(routes exchange.Routes) {
	mux := routes.Mux
	for method, h := range map[string]exchange.Handler{
		http.MethodGet: srv.getKey, http.MethodHead: srv.headKey, http.MethodPut: srv.putKey,
		http.MethodPost: srv.postKey, http.MethodPatch: srv.touchKey, http.MethodDelete: srv.deleteKey,
	} {
		routes.Add(keyPathPrefix+"*", h, method)
		routes.Add(keyBase64PathPrefix+"*", h, method)
	}
	routes.Get(api.KeysPath, srv.listKeys)
	routes.Add(api.KeysPath, srv.deleteKeys, http.MethodDelete)
	routes.Get(api.ElementsPath, srv.getElements)
	routes.Get(api.WatchKeysPath, srv.watchKeys)
	routes.Add(api.WatchKeysPath, srv.watchKeys, http.MethodPost)
	routes.Add(api.BatchPath, srv.postBatch, http.MethodPost)
	routes.Get("/livez", srv.getLive)
	routes.Get("/readyz", srv.getReady)
	routes.Get("/writablez", srv.getWritable)
	metrics := promhttp.HandlerFor(srv.core.Registry, promhttp.HandlerOpts{
		Registry: srv.core.Registry, MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
	})
	mux.Method(http.MethodGet, "/metrics", metrics)
	mux.Method(http.MethodHead, "/metrics", metrics)
	routes.Get(openAPIPath, getOpenAPI)
	routes.Get("/", srv.getIndex)
	routes.Get(dashboard.Path+"{file}", dashboard.SendFile)
	mux.NotFound(exchange.Handler(noRoute).ServeHTTP)
	mux.MethodNotAllowed(exchange.Handler(srv.methodNotAllowed).ServeHTTP)
}

func noRoute(*exchange.Exchange, *http.Request) error { return problem.NoRoute }

// methodNotAllowed answers with 405 and the methods that the path supports. It also answers OPTIONS, and passes on the
// methods that the router does not know.
func (srv *Server) methodNotAllowed(x *exchange.Exchange, r *http.Request) error {
	if isKeyPath(r.URL.Path) && (r.Method == methodLock || r.Method == methodUnlock) {
		return srv.changeLock(x, r)
	}
	path := cmp.Or(r.URL.RawPath, r.URL.Path)
	allowed := make([]string, 0, 7)
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete} {
		if srv.mux.Match(chi.NewRouteContext(), method, path) {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		return problem.NoRoute
	}
	x.Header().Set("Allow", strings.Join(append(allowed, http.MethodOptions), ", "))
	if r.Method == http.MethodOptions {
		x.WriteHeader(http.StatusNoContent)
		return nil
	}
	return &problem.Refusal{
		Status: http.StatusMethodNotAllowed, Code: "method_not_allowed", Title: "Method not allowed",
		Detail: fmt.Sprintf("%s is not served here; Allow lists what is", r.Method),
	}
}

// ServeHTTP serves every request.
func (srv *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := srv.exchanges.Begin(w, r)
	defer x.Finish()
	x.ForKeys = r.Method != http.MethodOptions && isDataPath(r.URL.Path)
	if err := srv.serve(x, r); err != nil {
		x.Fail(err)
	}
}

// serve checks what all routes share, and then lets chi route the request.
func (srv *Server) serve(x *exchange.Exchange, r *http.Request) error {
	if !srv.hosts.allows(r.Host) {
		return errUnknownHost(r.Host)
	}
	if answered, err := srv.origins.handleCORS(x, r); answered || err != nil {
		return err
	}
	if err := srv.authorize(x, r); err != nil {
		return err
	}
	x.Caller.Client = srv.clientName(r)
	if x.Conn != nil {
		x.Conn.SetClient(x.Caller.Client)
	}
	if err := srv.refuseIfFlooding(x, r); err != nil {
		return err
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		ticket, err := x.AwaitBudget(srv.core.RequestSlots, x.Caller, 1)
		if err != nil {
			x.DiscardBody(err)
			return err
		}
		defer ticket.Release()
	}
	srv.mux.ServeHTTP(x, r)
	return nil
}
