package rest

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
)

// CheckStatus returns the state of the nodes' background check.
func (c *Client) CheckStatus(ctx context.Context) (*api.Check, error) {
	return Get[api.Check](ctx, c, api.CheckPath, nil)
}

// StartCheck starts a check on every node, and returns the state at its start.
func (c *Client) StartCheck(ctx context.Context) (*api.Check, error) {
	return sendJSON[api.Check](ctx, c, http.MethodPost, api.CheckPath, nil, http.Header{idempotencyKeyHeader: {"check"}}, nil)
}
