package web

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

const busyTimeout = 2 * time.Second

// getBusy lists what causes the most load. Keys may be confidential, so only administrators may call it.
func (srv *Server) getBusy(x *exchange.Exchange, r *http.Request) error {
	_, timeout, err := x.TimedQuery("timeout")
	if err != nil {
		return err
	}
	if timeout == 0 {
		timeout = busyTimeout
	}
	table := srv.core.Client.Table()
	if table == nil || !table.Formed() {
		return srv.core.Client.NoTable()
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), timeout)
	defer cancel()
	answers, err := srv.core.Client.Busy(ctx, core.BusyRows)
	if err != nil {
		return err
	}
	return x.SendJSON(view.Busy(table, answers, core.BusyRows))
}
