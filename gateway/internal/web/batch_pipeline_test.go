package web

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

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

func TestPartsOfTreesAreNotPipelined(t *testing.T) {
	for contentType, want := range map[string]bool{"text/plain": true, tree.LastPartType: false} {
		op := lineOp{options: []client.Option{client.WithAttributes(clientAttributes(contentType))}}
		require.Equal(t, want, op.isSingleWrite(), contentType)
	}
}
