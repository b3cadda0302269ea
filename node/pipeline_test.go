package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var pipelining = ring.Settings{Partitions: anyKeys.Partitions, Replicas: 3, MinInSync: 2}

func incrementsOf(key []byte, count int) []client.Op {
	return slices.Repeat([]client.Op{{Kind: client.OpIncr, Key: key, Delta: 1}}, count)
}

// startBatch returns once the batch has sent all that it can.
func (c *trapped) startBatch(ctx context.Context, ops []client.Op) chan []client.OpResult {
	done := make(chan []client.OpResult, 1)
	go func() { done <- c.cl.Batch(ctx, ops) }()
	c.pass(50 * time.Millisecond)
	return done
}

func requireCountsUp(t *testing.T, results []client.OpResult) {
	t.Helper()
	var version uint64
	for i := range results {
		require.NoError(t, results[i].Err, i)
		require.EqualValues(t, i+1, results[i].Number)
		require.Greater(t, results[i].Version, version)
		version = results[i].Version
	}
}

func TestVirtualPipelineHasSeveralWritesInFlight(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		_, resume := c.stopAt(entry.OpPut)
		done := c.startBatch(t.Context(), incrementsOf(c.b, 40))
		require.EqualValues(t, 16, c.primary(otherPartition).node.inFlight.Load())
		resume()
		requireCountsUp(t, <-done)
	})
}

// TestVirtualPipelineEqualsSingleCalls includes writes that fail, log nothing, are replayed or cannot be pipelined.
func TestVirtualPipelineEqualsSingleCalls(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		rng := rand.New(rand.NewPCG(1, 1))
		var ops []client.Op
		var want []client.OpResult
		for i := range 300 {
			kinds := append(incrementsOf(nil, 4), []client.Op{
				{Value: []byte(strconv.Itoa(i))},
				{Value: []byte("text")},
				{Value: []byte(strings.Repeat("v", 9<<10))},
				{Value: []byte("7"), Options: []client.Option{client.IfVersion(0)}},
				{Kind: client.OpDelete, Options: []client.Option{client.WantExisted()}},
				{Kind: client.OpIncr, Delta: 5, Options: []client.Option{client.Once(strconv.Itoa(i / 30))}},
				{Kind: client.OpTouch},
				{Kind: client.OpGet},
			}...)
			op := kinds[rng.IntN(len(kinds))]
			op.Key = c.a
			want = append(want, c.cl.Batch(t.Context(), []client.Op{op})...)
			op.Key = c.b
			ops = append(ops, op)
		}
		describe := func(r *client.OpResult) string {
			return fmt.Sprintf("%v %d %v %v %.9s", kverr.CodeOf(r.Err), r.Number, r.Existed, r.Replayed, r.Value.Value)
		}
		got := c.cl.Batch(t.Context(), ops)
		for i := range want {
			require.Equal(t, describe(&want[i]), describe(&got[i]), i)
		}
	})
}

// TestVirtualPipelineSurvivesFailovers loses the primary when the followers have all writes in flight, and when they have none.
func TestVirtualPipelineSurvivesFailovers(t *testing.T) {
	for _, replicated := range []bool{true, false} {
		withTraps(t, pipelining, func(t *testing.T, c *trapped) {
			primary := c.primary(otherPartition)
			for _, m := range c.members {
				c.fabric.setCut(string(m.id), string(primary.id), true)
				c.fabric.setCut(string(primary.id), string(m.id), !replicated)
			}
			done := c.startBatch(t.Context(), incrementsOf(c.b, 40))
			require.EqualValues(t, 16, primary.node.inFlight.Load())
			c.powerCut(primary, rand.New(rand.NewPCG(1, 1)))
			requireCountsUp(t, <-done)
			require.Equal(t, []string{"40"}, valuesOf(t, c.cl, c.b))
		})
	}
}

// TestVirtualPipelineEndsAtAFailedWrite loses the answers. If the put were logged, the retry of the increment would succeed.
func TestVirtualPipelineEndsAtAFailedWrite(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		_, err := c.cl.Put(t.Context(), c.b, []byte("text"))
		require.NoError(t, err)
		primary := c.primary(otherPartition)
		c.fabric.setCut(string(primary.id), clientHost, true)
		done := c.startBatch(t.Context(), append(incrementsOf(c.b, 1), puts("5", c.b)...))
		c.powerCut(primary, rand.New(rand.NewPCG(1, 1)))
		results := <-done
		require.Equal(t, kverr.NotANumber, kverr.CodeOf(results[0].Err))
		require.NoError(t, results[1].Err)
		require.Equal(t, []string{"5"}, valuesOf(t, c.cl, c.b))
	})
}

func TestVirtualCanceledPipelineHasUnknownOutcomes(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		_, resume := c.stopAt(entry.OpPut)
		defer resume()
		ctx, cancel := context.WithCancel(t.Context())
		done := c.startBatch(ctx, incrementsOf(c.b, 20))
		cancel()
		results := <-done
		for i := range results {
			require.ErrorIs(t, results[i].Err, context.Canceled)
			require.Equal(t, i < 16, kverr.CodeOf(results[i].Err) == kverr.OutcomeUnknown, i)
		}
	})
}
