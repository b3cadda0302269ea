package rest

import (
	"cmp"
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

// DefaultTTLs returns the rules for default TTLs. Unless it fails, the result is not nil.
func (b *BackupClient) DefaultTTLs(ctx context.Context) ([]api.DefaultTTL, error) {
	all := api.DefaultTTLs{Rules: []api.DefaultTTL{}}
	err := b.get(ctx, api.DefaultTTLsPath, &all)
	return all.Rules, err
}

// SetDefaultTTL stores a rule that DefaultTTLs has returned.
func (b *BackupClient) SetDefaultTTL(ctx context.Context, rule api.DefaultTTL) error {
	query := url.Values{"prefix_base64": {cmp.Or(rule.PrefixBase64, Base64([]byte(rule.Prefix)))}, "ttl": {rule.TTL}}
	return b.retry(ctx, func(ctx context.Context, c *Client) error {
		_, err := c.changeDefaultTTL(ctx, http.MethodPut, query)
		return err
	})
}
