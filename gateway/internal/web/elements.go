package web

import (
	"math"
	"net/http"

	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
)

// getElements serves one page of a Redis collection.
func (srv *Server) getElements(x *exchange, r *http.Request) error {
	q, err := parseQuery(r.URL.RawQuery, "key", "key_base64", "from", "limit", "timeout")
	if err != nil {
		return err
	}
	key, _, err := keyParameter(&q, "key")
	if err != nil {
		return err
	}
	if len(key) == 0 {
		return kverr.New(kverr.BadRequest, "give key= or key_base64= with the key of the collection")
	}
	if key, err = core.CheckKey(key); err != nil {
		return err
	}
	if err := srv.core.Caller(tokenOf(r)).Read(key); err != nil {
		return err
	}
	from, err := numberWithin(&q, "from", 0, math.MaxInt32, 0)
	if err != nil {
		return err
	}
	limit, err := numberWithin(&q, "limit", 1, collections.MaxElements, collections.MaxElements)
	if err != nil {
		return err
	}
	timeout, err := srv.timeoutOf(r, &q)
	if err != nil {
		return err
	}
	ctx, cancel, err := srv.enter(x, r, timeout, 1)
	if err != nil {
		return err
	}
	page, err := srv.keys.Elements(ctx, key, from, limit)
	cancel() // a slow client must not hold its admission
	if err != nil {
		return err
	}
	return x.sendJSON(page)
}

// numberWithin returns the whole number in a parameter, or usual if the query lacks it.
func numberWithin(q *query, name string, least, most, usual int) (int, error) {
	text, given := q.get(name)
	if !given {
		return usual, nil
	}
	n, err := parse.Int(text, 64)
	if err != nil || n < int64(least) || n > int64(most) {
		return 0, kverr.Newf(kverr.BadRequest, "%s= must be a whole number from %d to %d", name, least, most)
	}
	return int(n), nil
}
