package rest

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
)

// Check returns the state of the nodes' background check.
func (c *Client) Check(ctx context.Context) (*api.Check, error) {
	v := &api.Check{}
	return v, c.JSON(ctx, api.CheckPath, nil, v)
}

// StartCheck starts a check on every node, and returns the state at its start.
func (c *Client) StartCheck(ctx context.Context) (*api.Check, error) {
	v := &api.Check{}
	return v, c.control(ctx, http.MethodPost, api.CheckPath, nil, http.Header{idempotencyKey: {"check"}}, nil, v)
}
