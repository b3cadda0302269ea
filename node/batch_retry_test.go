package node

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// withOnce gives each operation the key, and an idempotency key of its own.
func withOnce(key []byte, ops ...client.Op) []client.Op {
	for i := range ops {
		ops[i].Key, ops[i].Options = key, append(ops[i].Options, client.Once(strconv.Itoa(i)))
	}
	return ops
}

func TestVirtualRepeatedBatchGetsItsRefusalsAgain(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		ops := withOnce(c.b,
			client.Op{Kind: client.OpTouch},
			client.Op{Value: []byte("text")},
			client.Op{Kind: client.OpIncr, Delta: 1},
			client.Op{Value: []byte("8"), Options: []client.Option{client.IfVersion(0)}},
			client.Op{Kind: client.OpDelete},
		)
		first := c.cl.Batch(t.Context(), ops)
		c.powerCut(c.primary(otherPartition), rand.New(rand.NewPCG(1, 1)))
		again := c.cl.Batch(t.Context(), ops)
		for i, code := range []kverr.Code{kverr.NotFound, 0, kverr.NotANumber, kverr.PreconditionFailed, 0} {
			require.Equal(t, code, kverr.CodeOf(first[i].Err), i)
			require.Equal(t, first[i].Err, again[i].Err, i)
			require.Equal(t, []bool{false, true}, []bool{first[i].Replayed, again[i].Replayed}, i)
		}
		require.Equal(t, first[1].Version, kverr.As(again[3].Err).Version)
		_, err := c.cl.Get(t.Context(), c.b)
		require.ErrorIs(t, err, client.ErrNotFound)

		// A refusal binds neither a single call, nor another write with its idempotency key.
		_, err = c.cl.Put(t.Context(), c.b, ops[3].Value, ops[3].Options...)
		require.NoError(t, err)
		ops[2].Delta = 2
		require.EqualValues(t, 10, c.cl.Batch(t.Context(), ops[2:3])[0].Number)
	})
}

func TestVirtualBatchHoldsBackWritesAfterAFailure(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		c.full.Store(c.primary(otherPartition).id)
		ops := withOnce(c.b, client.Op{Value: []byte("v")}, client.Op{Kind: client.OpDelete})
		results := c.cl.Batch(t.Context(), append(ops, client.Op{Kind: client.OpDelete, Key: c.b}))
		require.Equal(t, kverr.DiskFull, kverr.CodeOf(results[0].Err))
		require.ErrorContains(t, results[1].Err, "held back", "a retry would put the key after this delete")
		require.NoError(t, results[2].Err, "a write without Once is independent")
	})
}
