package node

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func numberedKeys(format string, n int) (keys [][]byte) {
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, format, i))
	}
	return keys
}

// TestMostKeys writes, reads and updates as many keys as a transaction may have, in one partition and in all.
func TestMostKeys(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, anyKeys)
	cl := c.client()
	for _, format := range []string{"key-%d", "{tag}key-%d"} {
		keys := numberedKeys(format, client.MaxAtomicOps)
		_, err := cl.Atomic(t.Context(), puts(string(bytes.Repeat([]byte("v"), 1024)), keys...))
		require.NoError(t, err)
		require.NoError(t, cl.Update(t.Context(), keys, func(read []client.OpResult) ([]client.Op, error) {
			return puts(fmt.Sprint(len(read[len(read)-1].Value.Value)), keys...), nil
		}))
		for _, value := range valuesOf(t, cl, keys...) {
			require.Equal(t, "1024", value)
		}
	}
	c.nothingPending()
	_, err := cl.Atomic(t.Context(), puts("", numberedKeys("key-%d", client.MaxAtomicOps+1)...))
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(err))
}

// TestReadLimit: a node sends no values beyond the limit of a request. The client then reads such a partition alone.
func TestReadLimit(t *testing.T) {
	c := newCluster(t, 3, anyKeys)
	cl, large := c.client(), string(make([]byte, client.MaxAtomicBytes/4+1))
	keys := [][]byte{keyIn(0, "a"), keyIn(1, "a"), keyIn(2, "a"), keyIn(3, "a")}
	_, err := cl.Put(t.Context(), keys[2], []byte(large))
	require.NoError(t, err)
	for limit, want := range map[int]kverr.Code{len(large) - 1: kverr.ValueTooLarge, len(large): 0} {
		get := []*kringv1.Request_Part{{Op: kringv1.Op_OP_GET, Key: keys[2]}}
		resp := c.request(&kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Key: keys[2], Parts: get, ReadLimit: uint32(limit)})
		require.Equal(t, want, resp.GetCode())
	}
	require.True(t, valuesOf(t, cl, keys...)[2] == large)
}
