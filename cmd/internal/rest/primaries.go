package rest

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
)

// SetPrimaries prefers these zones for primaries, the best first. Without zones, primaries may be anywhere. It is safe to repeat.
func (c *Client) SetPrimaries(ctx context.Context, zones []string) (*api.Primaries, error) {
	return sendJSON[api.Primaries](ctx, c, http.MethodPut, api.PrimariesPath, nil, http.Header{idempotencyKeyHeader: {"primaries"}}, &api.PrimariesRequest{Zones: zones})
}
