package web

import (
	"context"
	"math"
	"net/http"

	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
)

// getElements serves one page of a Redis collection.
func (srv *Server) getElements(x *exchange.Exchange, r *http.Request) error {
	q, err := exchange.ParseQuery(r.URL.RawQuery, "key", "key_base64", "from", "limit", "timeout")
	if err != nil {
		return err
	}
	key, _, err := q.Key("key")
	if err != nil {
		return err
	}
	if len(key) == 0 {
		return kverr.New(kverr.BadRequest, "give key= or key_base64= with the key of the collection")
	}
	if key, err = core.CheckKey(key); err != nil {
		return err
	}
	if err := srv.core.Caller(exchange.TokenOf(r)).CheckRead(key); err != nil {
		return err
	}
	from, err := q.Number("from", 0, math.MaxInt32, 0)
	if err != nil {
		return err
	}
	limit, err := q.Number("limit", 1, collections.MaxElements, collections.MaxElements)
	if err != nil {
		return err
	}
	timeout, err := x.Timeout(q)
	if err != nil {
		return err
	}
	x.Key = key
	page, err := exchange.AdmitAndRead(x, timeout, 1, func(ctx context.Context) (any, int, error) {
		page, err := srv.store.Elements(ctx, key, from, limit)
		return page, 0, err // a page is too short to be counted
	})
	if err != nil {
		return err
	}
	return x.SendJSON(page)
}
