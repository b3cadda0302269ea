package client

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestPrefixDeletionWaitsForTheRateLimit(t *testing.T) {
	var requests atomic.Int64
	h, _ := recorded(func(*kringv1.Request) (*kringv1.Response, error) {
		if requests.Add(1) == 2 {
			return &kringv1.Response{Code: kverr.RateLimited}, nil
		}
		return &kringv1.Response{Version: 9}, nil
	})
	c, _, _ := cluster(t, Config{}, h)
	d := prefixDeletion{client: c}
	require.NoError(t, d.delete(t.Context(), []Op{{Kind: OpDelete, Key: []byte("a")}, {Kind: OpDelete, Key: []byte("b")}}))
	require.EqualValues(t, 2, d.deleted)
	require.EqualValues(t, 3, requests.Load())
}
