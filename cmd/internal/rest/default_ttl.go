package rest

import (
	"context"
	"net/http"
	"net/url"

	"github.com/kringdb/kring/gateway/api"
)

// SetDefaultTTL sets the default TTL of a prefix: a duration, or api.NoTTL. It returns all rules, and is safe to repeat.
func (c *Client) SetDefaultTTL(ctx context.Context, prefix []byte, ttl string) (*api.DefaultTTLs, error) {
	return c.changeDefaultTTL(ctx, http.MethodPut, url.Values{"prefix_base64": {Base64(prefix)}, "ttl": {ttl}})
}

// RemoveDefaultTTL removes the rule of a prefix, if it has one. It returns the remaining rules.
func (c *Client) RemoveDefaultTTL(ctx context.Context, prefix []byte) (*api.DefaultTTLs, error) {
	return c.changeDefaultTTL(ctx, http.MethodDelete, url.Values{"prefix_base64": {Base64(prefix)}})
}

func (c *Client) changeDefaultTTL(ctx context.Context, method string, query url.Values) (*api.DefaultTTLs, error) {
	return sendJSON[api.DefaultTTLs](ctx, c, method, api.DefaultTTLsPath, query, http.Header{idempotencyKeyHeader: {"default-ttl"}}, nil)
}
