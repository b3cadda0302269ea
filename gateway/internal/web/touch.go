package web

import (
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
)

// touchKey serves PATCH, which changes only the expiry of a key.
func (srv *Server) touchKey(x *exchange, r *http.Request) error {
	m, err := srv.parseMutation(r, "ttl")
	if err == nil {
		err = x.noBody(r)
	}
	if err != nil {
		return err
	}
	ttl, err := parseNewTTL(m.query.values.Get("ttl"))
	if err != nil {
		return err
	}
	m.identify(r, func(h *fingerprint) { h.number(int64(ttl)) })
	ctx, cancel, err := srv.enter(x, r, m.timeout, 1)
	if err != nil {
		return err
	}
	defer cancel()
	result, err := srv.core.Client.Touch(ctx, m.key, ttl, m.options...)
	x.node = time.Since(x.started)
	x.appendOrigin(&result)
	if err != nil {
		return err
	}
	x.appendETag(result.Version)
	x.WriteHeader(http.StatusNoContent)
	return nil
}

// parseNewTTL parses the TTL of a touch, and returns 0 for api.NoTTL. It refuses "0": other stores delete the key then.
func parseNewTTL(s string) (time.Duration, error) {
	if strings.EqualFold(s, api.NoTTL) {
		return 0, nil
	}
	ttl, ok := parseTTL(s)
	if !ok {
		return 0, kverr.New(kverr.BadRequest,
			`give ttl: a duration from 1ms to 100 years, such as "30m", or "none" to keep the key permanently`)
	}
	return ttl, nil
}
