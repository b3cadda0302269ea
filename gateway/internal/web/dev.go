package web

import (
	"net/http"

	"github.com/go-chi/chi/v5"
)

// devPath is where clients reach Config.Dev.
const devPath = "/v1/dev"

func (srv *Server) devRoutes(mux *chi.Mux) {
	if srv.config.Dev == nil {
		return
	}
	pass := srv.handle(func(x *exchange, r *http.Request) error {
		x.streams = true // the start of a node is no latency
		srv.config.Dev.ServeHTTP(x, r)
		return nil
	})
	mux.Get(devPath, pass)
	mux.Post(devPath+"/nodes", pass)
	mux.Post(devPath+"/members/{id}/kill", pass)
	mux.Post(devPath+"/members/{id}/start", pass)
	mux.Post(devPath+"/members/{id}/slow", pass)
	mux.Post(devPath+"/members/{id}/heal", pass)
	mux.Put(devPath+"/traffic", pass)
	mux.Delete(devPath+"/traffic", pass)
	mux.Put(devPath+"/traffic/hot", pass)
	mux.Delete(devPath+"/traffic/hot", pass)
}
