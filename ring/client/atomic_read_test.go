package client

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// readingAll returns a client of one node with 64 partitions, and a get for a key of each of them.
func readingAll(t *testing.T, cfg Config, h handler) (*Client, []Op) {
	table := tableOf(1, startNode(t, "n1", h))
	table.Settings.Partitions = 64
	first := table.Partitions[0]
	table.Partitions = make([]ring.Partition, 64)
	for i := range table.Partitions {
		table.Partitions[i] = first.Clone()
		table.Partitions[i].ID = ring.PartitionID(i)
	}
	ops := make([]Op, len(table.Partitions))
	for _, key := range keysOf(table, "n1", 2000) {
		ops[ring.PartitionOf(key, 64)] = Op{Kind: OpGet, Key: key}
	}
	return open(t, cfg, startCoordinator(t, table)), ops
}

func isGet(r *kringv1.Request) bool { return r.GetParts()[0].GetOp() == kringv1.Op_OP_GET }

func withValue(value []byte) *kringv1.Response {
	return &kringv1.Response{States: []*kringv1.Response_State{{Exists: true, Version: 1, Value: value}}}
}

func TestReadOfManyPartitionsTakesOneSlot(t *testing.T) {
	var refused [64]atomic.Bool
	c, ops := readingAll(t, Config{MaxWaiting: 2}, func(r *kringv1.Request) (*kringv1.Response, error) {
		if !refused[r.GetPartition()].Swap(true) {
			return &kringv1.Response{Code: kverr.Unavailable}, nil
		}
		return withValue(nil), nil
	})
	_, err := c.Atomic(t.Context(), ops)
	require.NoError(t, err)
	require.Zero(t, c.Stats().Waiting)
}

func TestRefusedReadFetchesLittle(t *testing.T) {
	value := make([]byte, 3<<20)
	var sent atomic.Int64
	c, ops := readingAll(t, Config{}, func(r *kringv1.Request) (*kringv1.Response, error) {
		if limit := int(r.GetReadLimit()); limit != 0 && limit < len(value) {
			return &kringv1.Response{Code: kverr.ValueTooLarge}, nil
		}
		sent.Add(int64(len(value)))
		return withValue(value), nil
	})
	_, err := c.Atomic(t.Context(), ops)
	requireCode(t, kverr.ValueTooLarge, err)
	require.EqualValues(t, 5*len(value), sent.Load())
}

// TestReadNeedsNoLocksForOneHotPartition: a key of one partition has changed at every confirmation.
func TestReadNeedsNoLocksForOneHotPartition(t *testing.T) {
	const hot = 17
	var locked atomic.Bool
	var events, hotReadAt, lastReadAt, firstConfirmAt atomic.Int64 // these describe the last try
	c, ops := readingAll(t, Config{}, func(r *kringv1.Request) (*kringv1.Response, error) {
		switch now := events.Add(1); {
		case len(r.GetParts()) > 1:
			locked.Store(true)
		case !isGet(r) && r.GetPartition() == hot:
			return &kringv1.Response{Code: kverr.PreconditionFailed}, nil
		case !isGet(r):
			firstConfirmAt.CompareAndSwap(0, now)
		case r.GetPartition() == hot:
			hotReadAt.Store(now)
			firstConfirmAt.Store(0)
		default:
			lastReadAt.Store(now)
		}
		return withValue(nil), nil
	})
	results, err := c.Atomic(t.Context(), ops)
	require.NoError(t, err)
	require.Len(t, results, len(ops))
	require.False(t, locked.Load())
	require.IsIncreasing(t, []int64{lastReadAt.Load(), hotReadAt.Load(), firstConfirmAt.Load()})
}
