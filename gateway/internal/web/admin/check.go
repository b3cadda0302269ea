package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

const checkTimeout = 3 * time.Second

// serveCheck returns the state of the background check. A POST starts a check first.
func (a *Admin) serveCheck(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(view.Check(table, a.core.Client.Check(ctx, x.Request.Method == http.MethodPost)))
}
