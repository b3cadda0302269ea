package web

import (
	"net/http"
	"strings"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// clientName returns the name under which a request waits. Probes and calls about the cluster have a share of their own.
func (srv *Server) clientName(r *http.Request) string {
	client := core.ClientName(exchange.TokenOf(r), srv.proxies.clientAddressOf(r))
	if requiredAccess(r.Method, r.URL.Path) != needsKeyRights {
		return "cluster " + client
	}
	return client
}

// pendingClientName is clientName for a request whose token is not checked yet. An invented token names no client.
func (srv *Server) pendingClientName(r *http.Request) string {
	if token := exchange.TokenOf(r); token != "" && srv.core.Caller(token).CheckToken() != nil {
		return core.ClientName("", srv.proxies.clientAddressOf(r))
	}
	return srv.clientName(r)
}

// refuseIfFlooding refuses a request for one key if its client is overloading the cluster. It sees only the header, so that a
// refusal costs little.
func (srv *Server) refuseIfFlooding(x *exchange.Exchange, r *http.Request) error {
	if !srv.core.Admission.AnyClientFloods() || !isKeyPath(r.URL.Path) || strings.Contains(r.URL.RawQuery, "wait=") {
		return nil
	}
	key, err := keyFromPath(r.URL)
	if err != nil {
		return err
	}
	return x.RefuseIfFlooding(key)
}
