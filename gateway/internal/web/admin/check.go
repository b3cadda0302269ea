package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
)

const checkTimeout = 3 * time.Second

// serveCheck returns the state of the background check. A POST starts a check first.
func (a *Admin) serveCheck(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	nodes, err := core.BackendAs[core.CheckedNodes](ctx, a.core.Client.Backend, kverr.Unavailable, "ask the nodes for their checks")
	if err != nil {
		return err
	}
	return x.SendJSON(view.Check(table, nodes.Check(ctx, x.Request.Method == http.MethodPost)))
}
