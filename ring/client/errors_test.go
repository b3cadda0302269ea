package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/virtual"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestContextErrorsAreFound(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, _, _ := cluster(t, Config{}, silent)
		calls := map[string]func(context.Context) error{
			"get": func(ctx context.Context) error { _, err := c.Get(ctx, []byte("k")); return err },
			"put": func(ctx context.Context) error { _, err := c.Put(ctx, []byte("k"), nil); return err },
		}
		for name, call := range calls {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			err := call(ctx)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, name)
			require.NotErrorIs(t, err, context.Canceled, name)

			ctx, cancel = context.WithCancel(t.Context())
			cancel()
			err = call(ctx)
			require.ErrorIs(t, err, context.Canceled, name)
			require.NotErrorIs(t, err, context.DeadlineExceeded, name)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, calls["put"](ctx), ErrOutcomeUnknown, "the node may still apply it")
	})
}

func TestErrorsToCompare(t *testing.T) {
	known := []error{ErrNotFound, ErrPreconditionFailed, ErrOutcomeUnknown, ErrUnavailable, ErrBusy, ErrClosed}
	for code, want := range map[kverr.Code]int{kverr.NotFound: 0, kverr.PreconditionFailed: 1, kverr.DiskFull: -1} {
		c, _, _ := cluster(t, Config{}, func(*kringv1.Request) (*kringv1.Response, error) {
			return &kringv1.Response{Code: code, Message: "a reason"}, nil
		})
		_, err := c.Put(t.Context(), []byte("k"), nil)
		require.Error(t, err)
		for i, e := range known {
			require.Equal(t, i == want, errors.Is(err, e), "%v and %v", err, e)
		}
	}
	c, _, _ := cluster(t, Config{}, echo)
	require.NoError(t, c.Close())
	_, err := c.Get(t.Context(), []byte("k"))
	require.ErrorIs(t, err, ErrClosed)
	require.False(t, Retryable(err))
	require.True(t, Retryable(ErrBusy))
	require.False(t, Retryable(nil))
}
