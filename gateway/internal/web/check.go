package web

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

const checkTimeout = 3 * time.Second

// serveCheck returns the state of the background check. A POST starts a check first.
func (srv *Server) serveCheck(x *exchange.Exchange, r *http.Request) error {
	_, timeout, err := x.TimedQuery("timeout")
	if err != nil {
		return err
	}
	table := srv.core.Client.Table()
	if table == nil || !table.Formed() {
		return srv.core.Client.NoTable()
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), cmp.Or(timeout, checkTimeout))
	defer cancel()
	answers, err := srv.core.Client.Check(ctx, r.Method == http.MethodPost)
	if err != nil {
		return err
	}
	return x.SendJSON(view.Check(table, answers))
}
