package web

import (
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/gateway/internal/web/problem"
)

// routes builds the router. The wildcard in the routes of keys only selects the handler, which takes the key from the
// URL.
func (srv *Server) routes() *chi.Mux {
	mux := chi.NewRouter()
	for method, h := range map[string]handler{
		http.MethodGet: srv.getKey, http.MethodHead: srv.headKey, http.MethodPut: srv.putKey,
		http.MethodPost: srv.postKey, http.MethodPatch: srv.touchKey, http.MethodDelete: srv.deleteKey,
	} {
		mux.Method(method, keyPrefix+"*", srv.handle(h))
		mux.Method(method, keyBase64Prefix+"*", srv.handle(h))
	}
	get := func(path string, h http.HandlerFunc) {
		mux.Get(path, h)
		mux.Head(path, h)
	}
	get(api.KeysPath, srv.handle(srv.listKeys))
	mux.Delete(api.KeysPath, srv.handle(srv.deleteKeys))
	get(api.ElementsPath, srv.handle(srv.getElements))
	get(api.UsagePath, srv.handle(srv.getUsage))
	get(api.WatchKeysPath, srv.handle(srv.watchKeys))
	mux.Post(api.WatchKeysPath, srv.handle(srv.watchKeys))
	mux.Post(api.BatchPath, srv.handle(srv.postBatch))
	get(tokensPath, srv.handle(srv.listTokens))
	mux.Put(tokensPath+"/{name}", srv.handle(srv.putToken))
	mux.Delete(tokensPath+"/{name}", srv.handle(srv.deleteToken))
	get("/v1/cluster", srv.handle(srv.getCluster))
	get("/v1/cluster/members", srv.handle(srv.getMembers))
	get("/v1/cluster/ring", srv.handle(srv.getRing))
	get("/v1/cluster/locate", srv.handle(srv.getLocate))
	get("/v1/cluster/copies", srv.handle(srv.getCopies))
	get("/v1/cluster/recover", srv.handle(srv.getRecover))
	mux.Post("/v1/cluster/recover", srv.handle(srv.postRecover))
	srv.operationRoutes(mux, get)
	srv.backupRoutes(mux)
	srv.devRoutes(mux)
	get("/livez", srv.handle(srv.getLive))
	get("/readyz", srv.handle(srv.getReady))
	get("/metrics", promhttp.HandlerFor(srv.core.Registry, promhttp.HandlerOpts{
		Registry: srv.core.Registry, MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
	}).ServeHTTP)
	get(openAPIPath, srv.handle(getOpenAPI))
	get("/", srv.handle(srv.getIndex))
	get(dashboardPath+"{file}", srv.handle(srv.getDashboardFile))
	if srv.config.Debug != nil {
		mux.Get(debugPath+"*", srv.handle(srv.getDebug))
	}
	mux.NotFound(srv.handle(noRoute))
	mux.MethodNotAllowed(srv.handle(srv.wrongMethod))
	return mux
}

// handler answers one request. If it returns an error, fail renders it.
type handler func(x *exchange, r *http.Request) error

func (srv *Server) handle(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		x := w.(*exchange) // ServeHTTP always passes an exchange
		if err := h(x, r); err != nil {
			x.fail(r, err)
		}
	}
}

func noRoute(*exchange, *http.Request) error { return problem.NoRoute }

// wrongMethod answers with 405 and the methods that the path supports. It also answers OPTIONS, and passes on the
// methods that the router does not know.
func (srv *Server) wrongMethod(x *exchange, r *http.Request) error {
	forKey := strings.HasPrefix(r.URL.Path, keyPrefix) || strings.HasPrefix(r.URL.Path, keyBase64Prefix)
	if forKey && (r.Method == methodLock || r.Method == methodUnlock) {
		return srv.changeLock(x, r)
	}
	path := r.URL.RawPath
	if path == "" {
		path = r.URL.Path
	}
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
	c, waited := httpconn.Begin(r)
	if srv.core.Stopping() { // the client opens its next connection to another gateway
		w.Header().Set("Connection", "close")
	}
	x := exchanges.Get().(*exchange)
	now := time.Now()
	*x = exchange{
		ResponseWriter: w, server: srv, request: r, started: now, waits: now, requestID: incomingRequestID(r.Header),
		number: srv.numbers.Add(1), text: x.text[:0], fields: x.fields[:0], conn: c, inLobby: waited,
	}
	if r.ContentLength != 0 {
		x.body = bodyUnread
	}
	defer srv.finish(x)
	srv.serve(x, r)
}

func (srv *Server) serve(x *exchange, r *http.Request) {
	if !srv.hosts.ok(r.Host) {
		x.fail(r, errUnknownHost(r.Host))
		return
	}
	answered, err := srv.origins.admit(x, r)
	if err != nil {
		x.fail(r, err)
	}
	if answered || err != nil {
		return
	}
	if err := srv.authorize(x, r); err != nil {
		x.fail(r, err)
		return
	}
	x.caller.Client = srv.clientOf(r)
	if x.conn != nil {
		x.conn.Rename(x.caller.Client)
	}
	if srv.refuseEarly(x, r) {
		return
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		ticket, err := x.await(srv.core.Requests, x.caller, 1)
		if err != nil {
			x.dropBody(err)
			x.fail(r, err)
			return
		}
		defer ticket.Leave()
	}
	srv.mux.ServeHTTP(x, r)
}

// finish recovers from a panic, updates the metrics, and returns x to the pool.
func (srv *Server) finish(x *exchange) {
	problem := recover()
	if problem != nil {
		aborted := problem == http.ErrAbortHandler //nolint:errorlint // a panic value, compared as net/http compares it
		if !aborted {
			srv.core.Panics.Inc()
			srv.core.Log.Error("panic while answering", "request_id", x.id(), "method", x.request.Method,
				"panic", fmt.Sprint(problem), "stack", string(debug.Stack()))
		}
		if !aborted && x.status == 0 {
			x.text, x.fields = x.text[:0], x.fields[:0]
			x.fail(x.request, errPanic)
			problem = nil
		}
	}
	x.ticket.Skip()
	x.answer.Leave()
	took := time.Since(x.started)
	if x.streams {
		took = -1
	}
	srv.metrics.count(x.request.Method, x.status, took, x.written)
	x.observe(problem != nil)
	if problem == nil && x.body != bodyDone {
		httpconn.DropRest(x.ResponseWriter, x.request, srv.core.Limits.BodyGrace)
	}
	*x = exchange{text: x.text, fields: x.fields}
	exchanges.Put(x)
	if problem != nil {
		// Part of the answer may have been sent. Only a closed connection tells the client about the error.
		panic(http.ErrAbortHandler)
	}
}
