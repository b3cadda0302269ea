package web

import (
	"net/http"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// debugPath is where administrators reach Config.Debug.
const debugPath = "/debug/"

func (srv *Server) getDebug(x *exchange.Exchange, r *http.Request) error {
	x.Streams = true // the duration of a profile is no latency
	srv.config.Debug.ServeHTTP(x, r.WithContext(srv.forwarding(r)))
	return nil
}
