package web

import (
	"context"
	"iter"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// stallingTwin ends each listing after some keys, with the error of stall.
type stallingTwin struct {
	*twin
	after int
	stall func(context.Context) error
}

func (t stallingTwin) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for i, key := range t.keys(&r) {
			if i == t.after {
				yield(client.Item{}, t.stall(ctx))
				return
			}
			if !yield(client.Item{Key: []byte(key)}, nil) {
				return
			}
		}
	}
}

func TestPageOutOfTimeHasACursor(t *testing.T) {
	full, keys := filled(t)
	stalling := func(after int, stall func(context.Context) error) *harness {
		return start(t, func(s *settings) { s.Client = stallingTwin{full.twin, after, stall} })
	}
	fail := func(context.Context) error { return kverr.New(kverr.Unavailable, "no primary") }
	hang := func(ctx context.Context) error { <-ctx.Done(); return fail(ctx) }

	found, pages := stalling(20, hang).pages("timeout=50ms")
	require.Equal(t, keys, found)
	require.Equal(t, 2, pages)
	require.Equal(t, 503, stalling(0, hang).do(http.MethodGet, api.KeysPath+"?timeout=50ms", nil).StatusCode)
	require.Equal(t, 503, stalling(20, fail).do(http.MethodGet, api.KeysPath, nil).StatusCode)
}
