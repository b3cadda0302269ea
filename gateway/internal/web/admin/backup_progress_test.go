package admin

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/testkit/proxy"
	"github.com/kringdb/kring/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

func TestASlowPagePassesNginx(t *testing.T) {
	proxy.Nginx.Need(t)
	h := start(t)
	// The page's data arrives until the client has seen a report. Then the call returns the error from results.
	results := make(chan error)
	slowPage := func(
		ctx context.Context, _ *access.Holder, _ *kringv1.ReadPageRequest,
	) (*kringv1.ReadPageResponse, error) {
		for backoff.Sleep(ctx, time.Millisecond) {
			select {
			case err := <-results:
				return &kringv1.ReadPageResponse{Records: []byte("records"), More: true}, err
			default:
				progress.Report(ctx)
			}
		}
		return nil, ctx.Err()
	}
	h.routes.Add(api.BackupPagePath, backupRoute(h.server, authorizeBackup, slowPage), http.MethodPost)
	target := proxy.Nginx.Start(t, h.address) + api.BackupPagePath + "?timeout=1s"
	client := &http.Client{Timeout: testTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for _, failure := range []error{nil, kverr.New(kverr.Unavailable, "no primary")} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, target, http.NoBody)
		require.NoError(t, err)
		r.Header.Set(progress.Header, "true")
		response, err := client.Do(r)
		require.NoError(t, err)
		require.Equal(t, api.ProtobufType, response.Header.Get("Content-Type"))
		results <- failure
		body, readErr := io.ReadAll(response.Body)
		require.NoError(t, response.Body.Close())
		var page kringv1.ReadPageResponse
		if err := wire.Unmarshal(body, &page); failure != nil {
			require.Error(t, readErr)
			require.Error(t, err, "even if a proxy hides the broken connection, this is no empty page")
		} else {
			require.NoError(t, readErr)
			require.NoError(t, err)
			require.Equal(t, "records", string(page.GetRecords()))
		}
	}
}
