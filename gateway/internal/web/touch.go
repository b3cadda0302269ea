package web

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

// touchKey serves PATCH, which changes only the expiry of a key.
func (srv *Server) touchKey(x *exchange.Exchange, r *http.Request) error {
	m, err := parseMutation(x, r, "ttl")
	if err == nil {
		err = x.NoBody()
	}
	if err != nil {
		return err
	}
	ttl, err := exchange.ParseNewTTL(m.query.Get("ttl"))
	if err := cmp.Or(err, refuseOtherTTL(r.Header, ttl)); err != nil {
		return err
	}
	m.identify(r, func(h *fingerprint) { h.number(int64(ttl)) })
	return srv.mutate(x, &m, 1, func(ctx context.Context) error {
		result, err := srv.core.Client.Touch(ctx, m.key, ttl, m.options...)
		x.Node = time.Since(x.Started)
		x.SetOrigin(&result)
		if err != nil {
			return err
		}
		x.SetETag(result.Version)
		x.WriteHeader(http.StatusNoContent)
		return nil
	})
}
