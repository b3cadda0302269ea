package admin

import (
	"net/http"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// devPath is where clients reach Config.Dev.
const devPath = "/v1/dev"

func (a *Admin) devRoutes(routes exchange.Routes) {
	if a.config.Dev == nil {
		return
	}
	pass := func(x *exchange.Exchange, r *http.Request) error {
		x.IsStreaming = true // the start of a node is no latency
		a.config.Dev.ServeHTTP(x, r)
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

// DebugPath is where administrators reach Config.Debug.
const DebugPath = "/debug/"

func (a *Admin) getDebug(x *exchange.Exchange, r *http.Request) error {
	x.IsStreaming = true // the duration of a profile is no latency
	a.config.Debug.ServeHTTP(x, r.WithContext(a.contextWithToken(r)))
	return nil
}
