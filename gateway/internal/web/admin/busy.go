package admin

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

const busyTimeout = 2 * time.Second

// getBusy lists what causes the most load. Keys may be confidential, so only administrators may call it.
func (a *Admin) getBusy(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(view.Busy(table, a.core.Client.Busy(ctx, core.MaxBusyRows), core.MaxBusyRows))
}
