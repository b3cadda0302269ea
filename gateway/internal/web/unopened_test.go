package web

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestEveryCallBeforeTheClientIsOpen: core.Client has no Backend then, so a handler that uses it would panic. In a
// secure cluster, administrators reach more handlers than in a plain one.
func TestEveryCallBeforeTheClientIsOpen(t *testing.T) {
	for _, secure := range []bool{false, true} {
		tokens := newHolders(t)
		h := start(t, func(c *settings) {
			c.Client, c.shared.Secure = nil, secure
			c.Heartbeat = func(context.Context, *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
				return &kringv1.HeartbeatResponse{Access: tokens.list}, nil
			}
		})
		h.server.core.Started = time.Time{} // requests wait for the cluster only just after the start
		tokens.use(h.server)
		for path, item := range h.description().Paths.Map() {
			for method := range item.Operations() {
				c := describeCall(t, method, path, item)
				status := h.statusWithBody(method, c.path+"?"+c.query.Encode(), tokens.secrets["admin"], c.body)
				require.Zero(t, testutil.ToFloat64(h.server.core.Panics), "%s %s", method, path)
				// An EventSource gets 200, and a stream that makes it retry.
				if path != api.WatchKeysPath && (isDataPath(c.path) || admin.HandlerAuthorizes(c.path)) {
					require.Equal(t, http.StatusServiceUnavailable, status, "%s %s", method, path)
				}
			}
		}
	}
}
