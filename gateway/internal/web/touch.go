package web

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/ring/client"
)

// touchKey serves PATCH, which changes only the expiry of a key.
func (srv *Server) touchKey(x *exchange.Exchange, r *http.Request) error {
	m, err := parseMutation(x, r, "ttl", "expires", returnValueParameter)
	if err == nil {
		err = x.RequireNoBody()
	}
	if err != nil {
		return err
	}
	var ttl time.Duration
	if m.expires.IsZero() {
		ttl, err = exchange.ParseNewTTL(m.query.Get("ttl"))
	}
	if err := cmp.Or(err, checkTTLHeader(r.Header, ttl)); err != nil {
		return err
	}
	m.addIdempotencyKey(r, func(h *fingerprint) { h.writeInt(int64(ttl)) })
	if m.returnsValue {
		return srv.mutateAndReturn(x, &m, func(ctx context.Context) (client.Value, error) {
			return srv.core.Client.GetAndTouch(ctx, m.key, ttl, m.options...)
		})
	}
	return srv.mutate(x, &m, 1, func(ctx context.Context) error {
		result, err := srv.core.Client.Touch(ctx, m.key, ttl, m.options...)
		x.ClusterLatency = time.Since(x.Started)
		x.SetServedBy(&result)
		if err != nil {
			return err
		}
		x.SetETag(result.Version)
		x.WriteHeader(http.StatusNoContent)
		return nil
	})
}
