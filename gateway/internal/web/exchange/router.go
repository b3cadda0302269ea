package exchange

import (
	"net/http"

	"github.com/go-chi/chi/v5"
)

// Handler answers one request. If it returns an error, Fail renders it.
type Handler func(x *Exchange, r *http.Request) error

// ServeHTTP implements http.Handler for a w from Pool.Begin.
func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := w.(*Exchange)
	x.Request = r // chi has made a copy
	if err := h(x, r); err != nil {
		x.Fail(err)
	}
}

// Routes adds handlers to a chi router.
type Routes struct{ Mux *chi.Mux }

// Get serves GET and HEAD.
func (r Routes) Get(path string, h Handler) { r.Add(path, h, http.MethodGet, http.MethodHead) }

// Add serves a path with these methods.
func (r Routes) Add(path string, h Handler, methods ...string) {
	for _, method := range methods {
		r.Mux.Method(method, path, h)
	}
}
