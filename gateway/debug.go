package gateway

import "net/http"

// debugPath is where administrators reach Config.Debug.
const debugPath = "/debug/"

func (g *Gateway) getDebug(x *exchange, r *http.Request) error {
	x.streams = true // the duration of a profile is no latency
	g.config.Debug.ServeHTTP(x, r.WithContext(g.forwarding(r)))
	return nil
}
