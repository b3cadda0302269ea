package web

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/inorder"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// deferring is a cluster that defers one early put. Other puts wait for that.
type deferring struct {
	core.Backend
	deferred chan struct{}
}

func (d *deferring) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	write := inorder.WriteOf(ctx)
	write.Sent([16]byte{1})
	if write.After() != nil {
		write.Defer()
		close(d.deferred)
		return client.Result{}, kverr.New(kverr.Conflict, "too early")
	}
	select {
	case <-d.deferred:
		return d.Backend.Put(ctx, key, value, options...)
	case <-ctx.Done():
		return client.Result{}, ctx.Err()
	}
}

func TestDeferredLineRunsAfterItsPredecessor(t *testing.T) {
	h := start(t, func(s *settings) { s.Client = &deferring{s.Client, make(chan struct{})} })
	answers := h.batch("", `{"key":"k","value":"1"}`+"\n"+`{"key":"k","value":"2"}`)
	require.Len(t, answers, 2)
	require.Empty(t, answers[0].Error+answers[1].Error)
	require.Less(t, answers[0].Version, answers[1].Version)
}

// deferringAll defers each early put without sending it, as the client does with a condition or a large value.
type deferringAll struct {
	core.Backend
	inProgress atomic.Int64
}

func (d *deferringAll) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	write := inorder.WriteOf(ctx)
	if write.After() != nil {
		write.Defer()
		return client.Result{}, kverr.New(kverr.Conflict, "too early")
	}
	write.Sent([16]byte{1})
	d.inProgress.Add(1)
	defer d.inProgress.Add(-1)
	return d.Backend.Put(ctx, key, value, options...)
}

func TestDeferredLinesDoNotHideAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, batches, keys = 1000, 8, 300
		cluster := &deferringAll{}
		h, _ := startSlow(t, capacity, func(s *settings) { cluster.Backend, s.Client = s.Client, cluster })
		var all sync.WaitGroup
		for b := range batches {
			var lines strings.Builder
			for i := range 2 * keys {
				fmt.Fprintf(&lines, `{"key":"%d/%d","value":"v"}`+"\n", b, i/2)
			}
			all.Go(func() {
				w, url := httptest.NewRecorder(), "http://localhost"+api.BatchPath+"?quiet=true"
				h.server.ServeHTTP(w, httptest.NewRequest(http.MethodPost, url, strings.NewReader(lines.String())))
				assert.JSONEq(t, fmt.Sprintf(`{"lines":%d,"failed":0}`, 2*keys), w.Body.String())
			})
		}
		var peak int64
		<-time.After(time.Second) // each lane has begun with its initial window
		for range 20 {
			<-time.After(100 * time.Millisecond)
			peak = max(peak, cluster.inProgress.Load())
		}
		all.Wait()
		require.Less(t, peak, int64(capacity/5), "the writes must wait in the gateway, where clients take turns")
	})
}

func TestPartsOfTreesAreNotPipelined(t *testing.T) {
	for contentType, want := range map[string]bool{"text/plain": true, tree.LastPartType: false} {
		op := lineOp{options: []client.Option{client.WithAttributes(clientAttributes(contentType))}}
		require.Equal(t, want, op.isSingleWrite(), contentType)
	}
}
