package gateway

import (
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kringdb/kring/gateway/api"
)

// routes builds the router. The wildcard in the routes of keys only selects the handler, which takes the key from the
// URL.
func (g *Gateway) routes() *chi.Mux {
	mux := chi.NewRouter()
	for _, path := range []string{keyPrefix + "*", keyBase64Prefix + "*"} {
		mux.Get(path, g.handle(g.getKey))
		mux.Head(path, g.handle(g.headKey))
		mux.Put(path, g.handle(g.putKey))
		mux.Post(path, g.handle(g.postKey))
		mux.Patch(path, g.handle(g.touchKey))
		mux.Delete(path, g.handle(g.deleteKey))
	}
	get := func(path string, h http.HandlerFunc) {
		mux.Get(path, h)
		mux.Head(path, h)
	}
	get(api.KeysPath, g.handle(g.listKeys))
	mux.Delete(api.KeysPath, g.handle(g.deleteKeys))
	get(api.WatchKeysPath, g.handle(g.watchKeys))
	mux.Post(api.WatchKeysPath, g.handle(g.watchKeys))
	mux.Post(api.BatchPath, g.handle(g.postBatch))
	get(tokensPath, g.handle(g.listTokens))
	mux.Put(tokensPath+"/{name}", g.handle(g.putToken))
	mux.Delete(tokensPath+"/{name}", g.handle(g.deleteToken))
	get("/v1/cluster", g.handle(g.getCluster))
	get("/v1/cluster/members", g.handle(g.getMembers))
	get("/v1/cluster/ring", g.handle(g.getRing))
	get("/v1/cluster/locate", g.handle(g.getLocate))
	get("/v1/cluster/copies", g.handle(g.getCopies))
	get("/v1/cluster/recover", g.handle(g.getRecover))
	mux.Post("/v1/cluster/recover", g.handle(g.postRecover))
	g.operationRoutes(mux, get)
	g.backupRoutes(mux)
	g.devRoutes(mux)
	get("/livez", g.handle(g.getLive))
	get("/readyz", g.handle(g.getReady))
	get("/metrics", promhttp.HandlerFor(g.registry, promhttp.HandlerOpts{
		Registry: g.registry, MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
	}).ServeHTTP)
	get(openAPIPath, g.handle(getOpenAPI))
	get("/", g.handle(g.getIndex))
	get(dashboardPath+"{file}", g.handle(g.getDashboardFile))
	if g.config.Debug != nil {
		mux.Get(debugPath+"*", g.handle(g.getDebug))
	}
	mux.NotFound(g.handle(noRoute))
	mux.MethodNotAllowed(g.handle(g.wrongMethod))
	return mux
}

// handler answers one request. If it returns an error, fail renders it.
type handler func(x *exchange, r *http.Request) error

func (g *Gateway) handle(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		x := w.(*exchange) // ServeHTTP always passes an exchange
		if err := h(x, r); err != nil {
			x.fail(r, err)
		}
	}
}

func noRoute(*exchange, *http.Request) error {
	return &refusal{
		status: http.StatusNotFound, code: "no_route", title: "No such resource",
		detail: "nothing is served at this path; / lists what is",
	}
}

// wrongMethod answers with 405 and the methods that the path supports. It also answers OPTIONS, and passes on the
// methods that the router does not know.
func (g *Gateway) wrongMethod(x *exchange, r *http.Request) error {
	forKey := strings.HasPrefix(r.URL.Path, keyPrefix) || strings.HasPrefix(r.URL.Path, keyBase64Prefix)
	if forKey && (r.Method == methodLock || r.Method == methodUnlock) {
		return g.changeLock(x, r)
	}
	path := r.URL.RawPath
	if path == "" {
		path = r.URL.Path
	}
	allowed := make([]string, 0, 7)
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete} {
		if g.mux.Match(chi.NewRouteContext(), method, path) {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		return noRoute(x, r)
	}
	x.Header().Set("Allow", strings.Join(append(allowed, http.MethodOptions), ", "))
	if r.Method == http.MethodOptions {
		x.WriteHeader(http.StatusNoContent)
		return nil
	}
	return &refusal{
		status: http.StatusMethodNotAllowed, code: "method_not_allowed", title: "Method not allowed",
		detail: fmt.Sprintf("%s is not served here; Allow lists what is", r.Method),
	}
}

// ServeHTTP serves every request.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, served := r.Context().Value(connKey{}).(*conn)
	if served {
		c.answering.Store(true) // until net/http reports the connection idle
		if c.renewable != nil && c.renewable.Outdated() {
			w.Header().Set("Connection", "close")
		}
	}
	if g.stopping.Load() { // the client opens its next connection to another gateway
		w.Header().Set("Connection", "close")
	}
	x := exchanges.Get().(*exchange)
	now := time.Now()
	*x = exchange{
		ResponseWriter: w, gateway: g, request: r, started: now, waits: now, requestID: incomingRequestID(r.Header),
		number: g.numbers.Add(1), text: x.text[:0], fields: x.fields[:0], served: served,
	}
	if r.ContentLength != 0 {
		x.body = bodyUnread
	}
	defer g.finish(x)
	g.serve(x, r)
}

func (g *Gateway) serve(x *exchange, r *http.Request) {
	if !g.hosts.ok(r.Host) {
		x.fail(r, errUnknownHost(r.Host))
		return
	}
	answered, err := g.origins.admit(x, r)
	if err != nil {
		x.fail(r, err)
	}
	if answered || err != nil {
		return
	}
	if err := g.authorize(x, r); err != nil {
		x.fail(r, err)
		return
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		if g.inFlight.Add(1) > int64(g.config.MaxInFlight) {
			g.inFlight.Add(-1)
			x.fail(r, errBusy)
			return
		}
		defer g.inFlight.Add(-1)
	}
	g.mux.ServeHTTP(x, r)
}

// finish recovers from a panic, updates the metrics, and returns x to the pool.
func (g *Gateway) finish(x *exchange) {
	problem := recover()
	if problem != nil {
		aborted := problem == http.ErrAbortHandler //nolint:errorlint // a panic value, compared as net/http compares it
		if !aborted {
			g.metrics.panics.Inc()
			g.log.Error("panic while answering", "request_id", x.id(), "method", x.request.Method,
				"panic", fmt.Sprint(problem), "stack", string(debug.Stack()))
		}
		if !aborted && x.status == 0 {
			x.text, x.fields = x.text[:0], x.fields[:0]
			x.fail(x.request, errPanic)
			problem = nil
		}
	}
	if x.held > 0 {
		g.answerBytes.Add(-x.held)
	}
	took := time.Since(x.started)
	if x.streams {
		took = -1
	}
	g.metrics.count(x.request.Method, x.status, took, x.written)
	if problem == nil {
		x.dropRest()
	}
	*x = exchange{text: x.text, fields: x.fields}
	exchanges.Put(x)
	if problem != nil {
		// Part of the answer may have been sent. Only a closed connection tells the client about the error.
		panic(http.ErrAbortHandler)
	}
}

// newServer returns the http.Server that serves g on connections from l.
func (g *Gateway) newServer(l *listener) *http.Server {
	c := &g.config
	return &http.Server{
		Handler:                      g,
		DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout:            c.HeaderTimeout,
		IdleTimeout:                  c.IdleTimeout,
		// WriteTimeout runs from the end of the request's header to the end of the answer. It covers the body, the
		// cluster, and a client that reads the largest value at the minimum rate.
		WriteTimeout:   c.MaxTimeout + 2*(c.BodyGrace+bodyTime(c.MaxValueBytes, c.BodyBytesPerSec)),
		MaxHeaderBytes: c.MaxHeaderBytes,
		// These are errors of single connections, such as clients that disconnect.
		ErrorLog:    slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
		ConnContext: connContext,
		ConnState:   l.connState,
	}
}
