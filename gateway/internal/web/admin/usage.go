package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	defaultUsageParts, maxUsageParts = 20, 1000                // parts in an answer
	usageTimeout                     = 4500 * time.Millisecond // lets the answer arrive within 5 s
	usageCallBytes                   = 8 << 20                 // bytes that a request may hold
	maxConcurrentUsageCalls          = 4                       // a node accepts no more
)

// getUsage shows which keys take the space. It takes no turn of the admission, because the nodes limit this work themselves,
// and its seconds would look like overload.
func (a *Admin) getUsage(x *exchange.Exchange, r *http.Request) error {
	q, err := exchange.ParseQuery(r.URL.RawQuery, "prefix", "prefix_base64", "limit", "timeout")
	if err != nil {
		return err
	}
	prefix, _, err := q.Key("prefix")
	if err != nil {
		return err
	}
	limit, err := q.Number("limit", 1, maxUsageParts, defaultUsageParts)
	if err != nil {
		return err
	}
	timeout, err := x.Timeout(q)
	if err != nil {
		return err
	}
	h, err := x.Rights()
	if err != nil {
		return err
	}
	within := h.Readable(prefix)
	if len(within) == 0 {
		return kverr.Newf(kverr.Forbidden, "the token %s may read no key with this prefix", h.Name())
	}
	if table := a.core.Client.Table(); table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	fence := a.core.Client.Fence()
	if slices.ContainsFunc(within, func(p []byte) bool { return restoring.ClosesPrefix(fence, string(p)) }) {
		return restoring.ErrClosed
	}
	place, err := x.AwaitBudget(a.usageSlots, x.Caller, 1)
	if err != nil {
		return err
	}
	defer place.Release()
	ctx, cancel := context.WithTimeout(r.Context(), cmp.Or(timeout, usageTimeout))
	defer cancel()
	found, gaps, err := a.store.Usage(ctx, prefix, within)
	place.Release() // a slow client must not hold it
	if err != nil {
		return err
	}
	v := viewUsage(prefix, found, gaps, limit)
	v.Limited = h.Read(prefix) != nil
	return x.SendJSON(v)
}

func viewUsage(prefix []byte, found *kringv1.GetUsageResponse, gaps []client.UsageGap, limit int) *api.Usage {
	total := api.Amount{Keys: found.GetKeys(), Bytes: found.GetBytes(), Estimate: found.GetEstimate()}
	v := &api.Usage{
		Total: total, KeysRead: found.GetKeysRead(), Other: total, Parts: []api.UsagePart{}, Largest: []api.LargeKey{}, Missing: []api.UsageGap{},
	}
	v.Other.Estimate = found.GetRough()
	for i, row := range found.GetParts() {
		if i >= limit {
			v.Other.Estimate = v.Other.Estimate || row.GetEstimate()
			continue
		}
		p := api.UsagePart{
			Direct: len(row.GetName()) == 0,
			Amount: api.Amount{Keys: row.GetKeys(), Bytes: row.GetBytes(), Estimate: row.GetEstimate() || found.GetRough()},
		}
		p.Prefix, p.PrefixBase64 = exchange.TextOrBase64(slices.Concat(prefix, row.GetName()))
		v.Parts = append(v.Parts, p)
		v.Other.Keys -= min(v.Other.Keys, p.Keys) // estimates are rounded
		v.Other.Bytes -= min(v.Other.Bytes, p.Bytes)
	}
	if v.Other.Bytes == 0 {
		v.Other.Keys = 0
	}
	for _, row := range found.GetLargest() {
		k := api.LargeKey{Bytes: row.GetBytes()}
		k.Key, k.KeyBase64 = exchange.TextOrBase64(row.GetName())
		v.Largest = append(v.Largest, k)
	}
	for _, gap := range gaps {
		v.Missing = append(v.Missing, api.UsageGap{Node: string(gap.Node), Partitions: gap.Partitions, Error: kverr.As(gap.Err).Message})
	}
	return v
}
