package web

import (
	"net/http"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// devPath is where clients reach Config.Dev.
const devPath = "/v1/dev"

func (srv *Server) devRoutes(routes exchange.Routes) {
	if srv.config.Dev == nil {
		return
	}
	pass := func(x *exchange.Exchange, r *http.Request) error {
		x.Streams = true // the start of a node is no latency
		srv.config.Dev.ServeHTTP(x, r)
		return nil
	}
	routes.Add(devPath, pass, http.MethodGet)
	routes.Add(devPath+"/nodes", pass, http.MethodPost)
	routes.Add(devPath+"/members/{id}/kill", pass, http.MethodPost)
	routes.Add(devPath+"/members/{id}/start", pass, http.MethodPost)
	routes.Add(devPath+"/members/{id}/slow", pass, http.MethodPost)
	routes.Add(devPath+"/members/{id}/heal", pass, http.MethodPost)
	routes.Add(devPath+"/traffic", pass, http.MethodPut, http.MethodDelete)
	routes.Add(devPath+"/traffic/hot", pass, http.MethodPut, http.MethodDelete)
}
