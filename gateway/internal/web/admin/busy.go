package admin

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
)

const busyTimeout = 2 * time.Second

// getBusy lists what causes the most load. Keys may be confidential, so only administrators may call it.
func (a *Admin) getBusy(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	nodes, err := core.BackendAs[core.BusyNodes](ctx, a.core.Client.Backend, kverr.Unavailable, "ask the nodes for busy keys")
	if err != nil {
		return err
	}
	return x.SendJSON(view.Busy(table, nodes.Busy(ctx, core.MaxBusyRows), core.MaxBusyRows))
}
