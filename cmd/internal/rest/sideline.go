package rest

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/kringdb/kring/gateway/api"
)

// Sideline sidelines a node, or takes it back. It returns the nodes that are sidelined then, and is safe to repeat.
func (c *Client) Sideline(ctx context.Context, node string, sidelined bool) (*api.Sidelined, error) {
	method := http.MethodDelete
	if sidelined {
		method = http.MethodPut
	}
	return c.changeSidelined(ctx, method, api.SidelinedPath+"/"+url.PathEscape(node), nil)
}

// SidelineAutomatically sets whether the coordinators sideline slow nodes.
func (c *Client) SidelineAutomatically(ctx context.Context, on bool) (*api.Sidelined, error) {
	return c.changeSidelined(ctx, http.MethodPut, api.SidelinedPath, url.Values{"automatic": {strconv.FormatBool(on)}})
}

func (c *Client) changeSidelined(ctx context.Context, method, path string, query url.Values) (*api.Sidelined, error) {
	return sendJSON[api.Sidelined](ctx, c, method, path, query, http.Header{idempotencyKeyHeader: {"sideline"}}, nil)
}
