package web

import (
	"net/http"
	"strings"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// clientOf returns the name under which a request waits. Probes and calls about the cluster have a share of their own.
func (srv *Server) clientOf(r *http.Request) string {
	client := core.ClientName(exchange.TokenOf(r), srv.proxies.senderOf(r))
	if needOf(r.Method, r.URL.Path) != needsKeys {
		return "cluster " + client
	}
	return client
}

// clientInLobby is clientOf for a request whose token is not checked yet. An invented token names no client.
func (srv *Server) clientInLobby(r *http.Request) string {
	if token := exchange.TokenOf(r); token != "" && srv.core.Caller(token).Check() != nil {
		return core.ClientName("", srv.proxies.senderOf(r))
	}
	return srv.clientOf(r)
}

// refuseEarly refuses a request for one key if its client is overloading the cluster. It sees only the header, so that a
// refusal costs little.
func (srv *Server) refuseEarly(x *exchange.Exchange, r *http.Request) error {
	if !srv.core.Admission.Floods() || !namesKey(r.URL.Path) || strings.Contains(r.URL.RawQuery, "wait=") {
		return nil
	}
	pause, refused := srv.core.Admission.Refuses(exchange.IsWrite(r), x.Caller, false)
	if !refused {
		return nil
	}
	return x.Refuse(pause)
}
