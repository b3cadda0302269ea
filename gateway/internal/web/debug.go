package web

import "net/http"

// debugPath is where administrators reach Config.Debug.
const debugPath = "/debug/"

func (srv *Server) getDebug(x *exchange, r *http.Request) error {
	x.streams = true // the duration of a profile is no latency
	srv.config.Debug.ServeHTTP(x, r.WithContext(srv.forwarding(r)))
	return nil
}
