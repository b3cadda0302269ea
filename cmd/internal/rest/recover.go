package rest

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
)

// OfflinePartitions returns the offline partitions and their remaining copies.
func (c *Client) OfflinePartitions(ctx context.Context) (*api.Offline, error) {
	return Get[api.Offline](ctx, c, api.RecoverPath, nil)
}

// Recover requests overrides. After ErrOutcomeUnknown, OfflinePartitions shows whether they were decided. They are
// then safe to repeat, because each override applies only in the epoch that it names.
func (c *Client) Recover(ctx context.Context, overrides []api.Override) (*api.Overridden, error) {
	return sendJSON[api.Overridden](ctx, c, http.MethodPost, api.RecoverPath, nil, http.Header{}, map[string]any{"partitions": overrides})
}
