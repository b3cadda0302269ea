package web

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
)

const (
	busyListed  = 20 // partitions, and keys, in an answer
	busyTimeout = 2 * time.Second
)

// getBusy lists the busiest partitions and keys. Keys may be confidential, so only administrators may call it.
func (srv *Server) getBusy(x *exchange, r *http.Request) error {
	q, err := parseQuery(r.URL.RawQuery, "timeout")
	if err != nil {
		return err
	}
	timeout, err := srv.timeoutOf(r, &q)
	if err != nil {
		return err
	}
	if timeout == 0 {
		timeout = busyTimeout
	}
	if table := srv.core.Client.Table(); table == nil || !table.Formed() {
		return srv.core.Client.NoTable()
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), timeout)
	defer cancel()
	answers, err := srv.core.Client.Busy(ctx, busyListed)
	if err != nil {
		return err
	}
	return x.sendJSON(view.Busy(answers, busyListed))
}
