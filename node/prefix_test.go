package node

import (
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func putNumbered(t *testing.T, cl *client.Client, prefix string, n int) {
	t.Helper()
	ops := make([]client.Op, n)
	for i := range ops {
		ops[i].Key = fmt.Appendf(nil, "%s%05d", prefix, i)
	}
	results := cl.Batch(t.Context(), ops)
	for i := range results {
		require.NoError(t, results[i].Err)
	}
}

// TestDeletePrefixSparesNewValues writes keys that the deletion has already listed, and keys that it lists later.
func TestDeletePrefixSparesNewValues(t *testing.T) {
	cl := newCluster(t, 1, ring.Settings{Partitions: 4, Replicas: 1, MinInSync: 1}).client()
	const keys = maxScanKeys + 100
	putNumbered(t, cl, "a/", keys)
	putNumbered(t, cl, "a0", 1)
	written := []string{"a/00000", "a/01000", fmt.Sprintf("a/%05d", keys-1), "a/new"}
	write := sync.OnceFunc(func() {
		for _, key := range written {
			_, err := cl.Put(t.Context(), []byte(key), nil)
			require.NoError(t, err)
		}
	})
	deleted, err := cl.DeletePrefix(t.Context(), []byte("a/"), func(uint64) error { write(); return nil })
	require.NoError(t, err)
	require.EqualValues(t, keys-2, deleted)
	var left []string
	for item, err := range cl.Scan(t.Context(), client.Range{}) {
		require.NoError(t, err)
		left = append(left, string(item.Key))
	}
	require.Equal(t, append(written, "a000000"), left)
}

func TestDeletePrefixCanBeRepeated(t *testing.T) {
	cl := newCluster(t, 3, touchable).client()
	putNumbered(t, cl, "a/", 600)
	_, err := cl.DeletePrefix(t.Context(), nil, nil)
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(err))

	first, err := cl.DeletePrefix(t.Context(), []byte("a/"), func(uint64) error { return io.ErrClosedPipe })
	require.ErrorIs(t, err, client.ErrOutcomeUnknown)
	require.ErrorIs(t, err, io.ErrClosedPipe)
	results := cl.Batch(t.Context(), []client.Op{
		{Key: []byte("a/before")}, {Kind: client.OpDeletePrefix, Key: []byte("a/")}, {Key: []byte("a/after")},
	})
	require.NoError(t, results[1].Err)
	require.EqualValues(t, 601-first, results[1].Number)
	left, err := cl.CountKeys(t.Context(), client.Range{})
	require.NoError(t, err)
	require.EqualValues(t, 1, left)
}
