package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// list returns the keys of a range.
func list(ctx context.Context, cl *client.Client, r client.Range) (keys []string, err error) {
	for item, err := range cl.Scan(ctx, r) {
		if err != nil {
			return keys, err
		}
		keys = append(keys, string(item.Key))
	}
	return keys, nil
}

func TestListing(t *testing.T) {
	slowtest.Mark(t)
	c := &cluster{t: t, via: loopback{}}
	c.startAll(3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
	cl := c.client()
	var all []string
	for i := range 500 {
		key := fmt.Sprintf("k/%03d", i)
		if i%10 == 0 {
			key = fmt.Sprintf("{tag}/%03d", i)
		}
		_, err := cl.Put(t.Context(), []byte(key), []byte(strings.Repeat("v", i)))
		require.NoError(t, err)
		all = append(all, key)
	}
	slices.Sort(all)
	for _, test := range []struct {
		client.Range
		want []string
	}{
		{client.Range{}, all},
		{client.Range{Limit: 7}, all[:7]},
		{client.Range{Limit: 7, Reverse: true, Values: true}, reversed(all[len(all)-7:])},
		{client.Range{Prefix: []byte("k/1")}, with(all, "k/1")},
		{client.Range{Prefix: []byte("{tag}/")}, with(all, "{tag}/")},
		{client.Range{Prefix: []byte("k/"), Start: []byte("k/490"), End: []byte("k/495"), Reverse: true}, reversed(with(all, "k/49")[:4])},
		{client.Range{Prefix: []byte("z")}, nil},
	} {
		got, err := list(t.Context(), cl, test.Range)
		require.NoError(t, err)
		require.Equal(t, test.want, got, "%+v", test.Range)
	}
	for item, err := range cl.Scan(t.Context(), client.Range{Start: []byte("k/101"), Limit: 1, Values: true}) {
		require.NoError(t, err)
		require.Equal(t, strings.Repeat("v", 101), string(item.Value))
		require.EqualValues(t, 101, item.Size)
	}
	n, err := cl.CountKeys(t.Context(), client.Range{Prefix: []byte("k/")})
	require.NoError(t, err)
	require.EqualValues(t, 450, n)
}

func with(all []string, prefix string) (out []string) {
	for _, key := range all {
		if strings.HasPrefix(key, prefix) {
			out = append(out, key)
		}
	}
	return out
}

func reversed(keys []string) []string {
	keys = slices.Clone(keys)
	slices.Reverse(keys)
	return keys
}

// TestListingsHaveNoGaps lists all keys again and again while nodes are killed and come back, and others are written.
func TestListingsHaveNoGaps(t *testing.T) {
	slowtest.Mark(t)
	c := &cluster{t: t, via: loopback{}}
	c.startAll(3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
	cl := c.client()
	var all []string
	for i := range 3000 {
		all = append(all, fmt.Sprintf("constant/%04d", i))
		_, err := cl.Put(t.Context(), []byte(all[i]), []byte("v"))
		require.NoError(t, err)
	}
	c.healthy()
	startLoad(t, cl)
	ctx, cancel := context.WithCancel(t.Context())
	var listings atomic.Int64
	ended := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			got, err := list(context.WithoutCancel(ctx), cl, client.Range{Prefix: []byte("c"), Reverse: listings.Load()%2 == 1})
			if err == nil && listings.Load()%2 == 1 {
				slices.Reverse(got)
			}
			if err == nil && !slices.Equal(got, all) {
				err = fmt.Errorf("%d of %d keys, or another order", len(got), len(all))
			}
			if err != nil {
				ended <- err
				return
			}
			listings.Add(1)
		}
		ended <- nil
	}()
	for _, m := range c.members {
		before := listings.Load()
		c.kill(m)
		await.Until(t, "listings without "+string(m.id), func() bool { return listings.Load() > before+2 || len(ended) > 0 })
		c.start(m)
		c.healthy()
	}
	cancel()
	require.NoError(t, <-ended)
}

// TestListingsBesideTransactions: locks end all the time in the listed partitions, on keys outside the range.
func TestListingsBesideTransactions(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, anyKeys)
	cl := c.client()
	_, err := cl.Put(t.Context(), []byte("listed/a"), []byte("v"))
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	var committed atomic.Int64
	for i := range 4 {
		name := fmt.Sprint("locked", i)
		ops := puts("v", keyIn(0, name), keyIn(1, name), keyIn(2, name), keyIn(3, name))
		writers.Go(func() {
			for ctx.Err() == nil {
				if _, err := cl.Atomic(ctx, ops); err == nil {
					committed.Add(1)
				}
			}
		})
	}
	for listings := 0; listings < 200 || committed.Load() < 400; listings++ {
		keys, err := list(ctx, cl, client.Range{Prefix: []byte("listed/")})
		require.NoError(t, err)
		require.Equal(t, []string{"listed/a"}, keys)
	}
}

// While a node hands over many partitions, it refuses one of them at any time.
func TestListingProceedsBesideRefusedPartitions(t *testing.T) {
	slowtest.Mark(t)
	c := &cluster{t: t, via: loopback{}}
	c.startAll(3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
	writer := c.client()
	var all []string
	for i := range 100 {
		all = append(all, fmt.Sprintf("k/%03d", i))
		_, err := writer.Put(t.Context(), []byte(all[i]), nil)
		require.NoError(t, err)
	}
	refuseOne := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if scan, ok := req.(*kringv1.ScanRequest); ok && len(scan.Partitions) > 1 {
			wrong := &kringv1.ScanRequest_Partition{Id: scan.Partitions[0].Id, Epoch: scan.Partitions[0].Epoch + 100}
			scan.Partitions, scan.Limit, scan.TimeoutMillis = append([]*kringv1.ScanRequest_Partition{wrong}, scan.Partitions[1:]...), 3, 20
		}
		return call(ctx, method, req, reply, cc, opts...)
	}
	cl := c.client(grpc.WithChainUnaryInterceptor(refuseOne))
	got, err := list(t.Context(), cl, client.Range{})
	require.NoError(t, err)
	require.Equal(t, all, got)
	level := client.Range{Separator: []byte("3")}
	want, err := list(t.Context(), writer, level)
	require.NoError(t, err)
	got, err = list(t.Context(), cl, level)
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Len(t, got, 91)
	deleted, err := cl.DeletePrefix(t.Context(), []byte("k/"), nil)
	require.NoError(t, err)
	require.EqualValues(t, len(all), deleted)
}
