package admin

import (
	"context"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// copiesTimeout bounds an audit of copies if the request sets no timeout. Every node reads all data that it holds.
const copiesTimeout = time.Minute

func (a *Admin) getCopies(ctx context.Context, x *exchange.Exchange, q exchange.Query) error {
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	page, err := copiesPage(q, len(table.Partitions))
	if err != nil {
		return err
	}
	answers, err := a.countCopies(ctx, page)
	if err != nil {
		return err
	}
	return x.SendJSON(view.Copies(table, answers, page...))
}

// countCopies asks all nodes to count their copies. Only one audit runs at a time.
func (a *Admin) countCopies(ctx context.Context, ids []ring.PartitionID) ([]client.NodeCopies, error) {
	if !a.countCopiesMu.TryLock() {
		return nil, kverr.Retry(kverr.Busy, time.Second, "copies are being counted for somebody else; one audit at a time")
	}
	defer a.countCopiesMu.Unlock()
	return a.core.Client.CountCopies(ctx, ids...), nil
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
