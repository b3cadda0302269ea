package gateway

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Toucher is what a KV has as well if it can change the TTL of a key. *client.Client implements it.
type Toucher interface {
	Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...client.Option) (client.Result, error)
}

func touch(ctx context.Context, kv KV, key []byte, ttl time.Duration, opts []client.Option) (client.Result, error) {
	t, ok := kv.(Toucher)
	if !ok {
		return client.Result{}, kverr.New(kverr.BadRequest, "this gateway cannot change the TTL of a key")
	}
	return t.Touch(ctx, key, ttl, opts...)
}

// Touch implements Toucher.
func (o *Opening) Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...client.Option) (client.Result, error) {
	b, err := o.get(ctx)
	if err != nil {
		return client.Result{}, err
	}
	return touch(ctx, b, key, ttl, opts)
}

// touchKey serves PATCH, which changes only the expiry of a key.
func (g *Gateway) touchKey(x *exchange, r *http.Request) error {
	m, err := g.parseMutation(r, "ttl")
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
	ctx, cancel := g.limit(r, m.timeout)
	defer cancel()
	result, err := touch(ctx, g.config.Client, m.key, ttl, m.options)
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
