package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func TestAListingReadsLargeValuesInTheirTurn(t *testing.T) {
	const large, deleted = 200_000, 9
	cl := newCluster(t, 3, anyKeys).client()
	var want, got []string
	for i := range 30 {
		key, size := fmt.Sprintf("k%02d", i), []int{large, 0, 15_000}[i%3]
		_, err := cl.Put(t.Context(), []byte(key), make([]byte, size), client.WithAttributes(client.Attributes{ContentType: key}))
		require.NoError(t, err)
		if i != deleted {
			want = append(want, fmt.Sprint(key, key, size))
		}
	}
	budget, metered, most := admission.NewBudget(1<<20), 0, int64(0)
	ahead := admission.WithReadAhead(t.Context(), budget)
	ctx := admission.WithMeter(ahead, func(bytes int) bool { metered += bytes; return true })
	for item, err := range cl.Scan(ctx, client.Range{Values: true}) {
		require.NoError(t, err)
		got = append(got, fmt.Sprint(string(item.Key), item.Attributes.ContentType, len(item.Value)))
		most = max(most, budget.Used())
		if len(got) == deleted {
			_, err := cl.Delete(t.Context(), fmt.Appendf(nil, "k%02d", deleted))
			require.NoError(t, err)
		}
	}
	require.Equal(t, want, got)
	require.GreaterOrEqual(t, metered, 9*large)
	require.True(t, 0 < most && most < large, most)
	require.Zero(t, budget.Used())

	_, err := list(admission.WithMeter(ahead, func(int) bool { return false }), cl, client.Range{Values: true})
	require.ErrorContains(t, err, "no memory")
	require.Zero(t, budget.Used())
}

func putEqualValues(t *testing.T, cl *client.Client, keys int, value []byte) {
	ops := make([]client.Op, keys)
	for i := range ops {
		ops[i] = client.Op{Key: fmt.Appendf(nil, "k%04d", i), Value: value}
	}
	for _, r := range cl.Batch(t.Context(), ops) {
		require.NoError(t, r.Err)
	}
}

// A large page must take a slot even if a full budget makes each of its answers cheap. While it waits, it keeps its
// first answers only if three quarters of the budget stay free.
func TestALargePageWaitsForItsSlotWithoutScarceMemory(t *testing.T) {
	const keys, size = 1500, 4 << 20
	cl := newCluster(t, 3, anyKeys).client()
	putEqualValues(t, cl, keys, make([]byte, 2000))
	heldInWaits := func(limit, usedByOthers int) (held []int64) {
		budget := admission.NewBudget(size)
		budget.Charge(admission.CallerOf(t.Context()), usedByOthers)
		ctx := admission.WithCostlyScanWait(admission.WithReadAhead(t.Context(), budget), func() bool {
			held = append(held, budget.Used()-int64(usedByOthers))
			return true
		})
		got, err := list(ctx, cl, client.Range{Values: true, Limit: limit})
		require.NoError(t, err)
		require.Len(t, got, min(limit, keys))
		require.EqualValues(t, usedByOthers, budget.Used())
		return held
	}
	for _, used := range []int{size / 4, size} {
		require.Empty(t, heldInWaits(3, used), "a small page waits, with %d bytes in use", used)
		require.Equal(t, []int64{0}, heldInWaits(10_001, used), "%d bytes are in use", used)
	}
	held := heldInWaits(10_001, 0)
	require.Len(t, held, 1)
	require.True(t, 0 < held[0] && held[0] <= size/4, held)
}

func TestAPageWithoutASlotReadsNoKeys(t *testing.T) {
	cl := newCluster(t, 3, anyKeys).client()
	putEqualValues(t, cl, 1500, make([]byte, 2000))
	ctx := admission.WithCostlyScanWait(t.Context(), func() bool { return false })
	got, err := list(ctx, cl, client.Range{Values: true, Limit: 10_001})
	require.ErrorContains(t, err, "no slot")
	require.Empty(t, got)
}

// The values show which read of the stores has found them.
func TestALongListingWithSmallAnswersReadsEachStoreOnce(t *testing.T) {
	const keys = 900
	cl := newCluster(t, 3, anyKeys).client()
	putEqualValues(t, cl, keys, make([]byte, 1000))
	ctx := admission.WithReadAhead(t.Context(), admission.NewBudget(1))
	for _, size := range []int{1000, 1001} {
		listed := 0
		for item, err := range cl.Scan(ctx, client.Range{Values: true}) {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("k%04d", listed), string(item.Key))
			require.EqualValues(t, size, item.Size)
			listed++
			if listed == keys/3 {
				putEqualValues(t, cl, keys, make([]byte, size+1))
			}
		}
		require.Equal(t, keys, listed)
	}
}

func TestVirtualAPageTakesASlotBeforeItRetries(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, anyKeys)
		var code atomic.Int32
		cl := v.client(grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			if scan, ok := req.(*kringv1.ScanRequest); ok && len(scan.Listings) > 0 {
				return kverr.ToGRPC(kverr.New(kverr.Code(code.Load()), "the shared request fails"))
			}
			return call(ctx, method, req, reply, cc, opts...)
		}))
		v.healthy()
		slots := func(failure kverr.Code, limit int) (taken int) {
			code.Store(int32(failure))
			ctx := admission.WithCostlyScanWait(t.Context(), func() bool { taken++; return true })
			_, err := list(ctx, cl, client.Range{Limit: limit})
			require.NoError(t, err)
			return taken
		}
		require.Equal(t, 1, slots(kverr.Deadline, 1000))
		require.Equal(t, 1, slots(kverr.Busy, 1000))
		require.Equal(t, 1, slots(kverr.Unavailable, 10_000))
		require.Zero(t, slots(kverr.Unavailable, 10))
	})
}
