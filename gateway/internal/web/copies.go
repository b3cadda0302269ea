package web

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// copiesTimeout bounds an audit of copies if the request sets no timeout. Every node reads all data that it holds.
const copiesTimeout = time.Minute

func (srv *Server) getCopies(x *exchange.Exchange, r *http.Request) error {
	q, timeout, err := x.TimedQuery("timeout", "from", "limit")
	if err != nil {
		return err
	}
	if timeout == 0 {
		timeout = min(copiesTimeout, srv.core.Limits.MaxTimeout)
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), timeout)
	defer cancel()
	table := srv.core.Client.Table()
	if table == nil || !table.Formed() {
		return srv.core.Client.NoTable()
	}
	page, err := copiesPage(q, len(table.Partitions))
	if err != nil {
		return err
	}
	if !srv.counting.TryLock() {
		return kverr.Retry(kverr.Busy, time.Second, "copies are being counted for somebody else; one audit at a time")
	}
	defer srv.counting.Unlock()
	return x.SendJSON(view.Copies(table, srv.core.Client.CountCopies(ctx, page...), page...))
}

// copiesPage returns the partitions that the query selects; nil: all.
func copiesPage(q exchange.Query, partitions int) (page []ring.PartitionID, err error) {
	from, limit := 0, partitions
	if text, ok := q.Lookup("from"); ok {
		if from, err = strconv.Atoi(text); err != nil || from < 0 || from >= partitions {
			return nil, kverr.Newf(kverr.BadRequest, "from=%s: give a partition, 0 to %d", text, partitions-1)
		}
	}
	if text, ok := q.Lookup("limit"); ok {
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 {
			return nil, kverr.Newf(kverr.BadRequest, "limit=%s: give a number of partitions, 1 or more", text)
		}
	}
	if from == 0 && limit >= partitions {
		return nil, nil
	}
	for id := from; id < partitions && len(page) < limit; id++ {
		page = append(page, ring.PartitionID(id))
	}
	return page, nil
}
