package client

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// counters keeps one number for each key.
type counters struct {
	mu     sync.Mutex
	values map[string]int64
}

func (c *counters) handle(r *kringv1.Request) (*kringv1.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := string(r.GetKey())
	resp := &kringv1.Response{Id: r.GetId()}
	switch r.GetOp() {
	case kringv1.Op_OP_PUT:
		n, err := strconv.ParseInt(string(r.GetValue()), 10, 64)
		if err != nil {
			return nil, err
		}
		c.values[key] = n
	case kringv1.Op_OP_INCREMENT:
		c.values[key] += r.GetIncrement()
		resp.Number = c.values[key]
	case kringv1.Op_OP_DELETE:
		delete(c.values, key)
	default:
		n, ok := c.values[key]
		if !ok {
			resp.Code = kverr.NotFound
			return resp, nil
		}
		resp.Value = strconv.AppendInt(nil, n, 10)
	}
	return resp, nil
}

// TestBatchKeepsTheOrderOfEachKey puts, increments, reads and deletes 500 keys in one batch.
func TestBatchKeepsTheOrderOfEachKey(t *testing.T) {
	store := counters{values: map[string]int64{}}
	c, _, _ := cluster(t, Config{}, store.handle)
	var ops []Op
	const keys = 500
	for _, op := range []Op{
		{Value: []byte("40")}, {Kind: OpIncr, Delta: 2}, {Kind: OpGet}, {Kind: OpDelete}, {Kind: OpGet},
	} {
		for i := range keys {
			op.Key = fmt.Appendf(nil, "k%d", i)
			ops = append(ops, op)
		}
	}
	results := c.Batch(t.Context(), ops)
	require.Len(t, results, len(ops))
	for i := range keys {
		require.NoError(t, results[i].Err)
		require.EqualValues(t, 42, results[keys+i].Number)
		require.Equal(t, "42", string(results[2*keys+i].Value.Value))
		require.NoError(t, results[3*keys+i].Err)
		require.ErrorIs(t, results[4*keys+i].Err, ErrNotFound)
	}
	require.Empty(t, c.Batch(t.Context(), nil))
}

func TestBatchOfACanceledCallerHasOneResultForEachOp(t *testing.T) {
	c, _, _ := cluster(t, Config{}, silent)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	results := c.Batch(ctx, make([]Op, 3000))
	require.Len(t, results, 3000)
	for _, r := range results {
		require.Error(t, r.Err)
	}
}
