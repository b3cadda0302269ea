package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// scanClient returns a client that passes each of its scans to around, which must call send.
func (c *raceCluster) scanClient(around func(req *kringv1.ScanRequest, send func())) *client.Client {
	return c.client(grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) (err error) {
		send := func() { err = call(ctx, method, req, reply, cc, opts...) }
		if scan, ok := req.(*kringv1.ScanRequest); ok {
			around(scan, send)
		} else {
			send()
		}
		return err
	}))
}

// Each request to n1 finds one of its partitions handed over.
func TestRaceHandoversDuringAListing(t *testing.T) {
	withRace(t, 8, func(t *testing.T, c *raceCluster) {
		var all []string
		for i := range 40 {
			all = append(all, fmt.Sprintf("k%d/%02d", i/10, i))
			mustPut(t, c.cl, all[i], "v")
		}
		cl := c.scanClient(func(req *kringv1.ScanRequest, send func()) {
			c.makePrimary(c.n2, ring.PartitionID(req.GetPartitions()[0].GetId()))
			req.Limit = min(req.Limit, 3)
			send()
		})
		for _, test := range []struct {
			client.Range
			want []string
		}{
			{client.Range{}, all},
			{client.Range{Reverse: true, Values: true}, reversed(all)},
			{client.Range{Limit: 100}, all},
			{client.Range{Separator: []byte("/")}, []string{"k0/", "k1/", "k2/", "k3/"}},
		} {
			got, err := list(t.Context(), cl, test.Range)
			require.NoError(t, err)
			require.Equal(t, test.want, got, "%+v", test.Range)
			c.makePrimaryOfAll(c.n1)
			count, err := cl.CountKeys(t.Context(), test.Range)
			require.NoError(t, err)
			require.EqualValues(t, len(test.want), count, "%+v", test.Range)
			c.makePrimaryOfAll(c.n1)
		}
		deleted, err := cl.DeletePrefix(t.Context(), []byte("k"), nil)
		require.NoError(t, err)
		require.EqualValues(t, len(all), deleted)
	})
}

func TestRacePartialAnswerOfAListing(t *testing.T) {
	withRace(t, anyKeys.Partitions, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, string(keyIn(0, "f/a")), "")
		mustPut(t, c.cl, string(keyIn(1, "f/b")), "")
		partitions := []*kringv1.ScanRequest_Partition{{Id: 0, Epoch: c.epoch(0)}, {Id: 1, Epoch: c.epoch(1)}}
		c.makePrimary(c.n2, 0)
		scan := func(req *kringv1.ScanRequest) *kringv1.ScanResponse {
			req.Partitions = partitions
			resp, err := c.n1.node.Scan(t.Context(), req)
			require.NoError(t, err)
			require.Len(t, resp.GetRefused(), 1)
			return resp
		}
		require.Len(t, scan(&kringv1.ScanRequest{Partial: true}).GetItems(), 1)
		require.Empty(t, scan(&kringv1.ScanRequest{}).GetItems(), "the client does not know partial answers")
		require.LessOrEqual(t, scan(&kringv1.ScanRequest{Partial: true, Count: true}).GetCount(), uint64(1))
		folders := scan(&kringv1.ScanRequest{Partial: true, Separator: []byte("/")})
		require.True(t, folders.GetMore() || len(folders.GetItems()) == 1, "the other partition has the folder too")
	})
}

func TestRaceLeaseEndsDuringAPrefixDeletion(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, "k1", "old")
		mustPut(t, c.cl, "k2", "old")
		resume := c.hold(c.n1, afterRead, func() error {
			_, err := c.cl.DeletePrefix(t.Context(), []byte("k"), nil)
			return err
		})
		mustPut(t, c.cl, "k2", "new")
		synctest.Wait()
		c.skipped.Add(int64(c.n1.node.cfg.Lease))
		require.NoError(t, resume())
		require.Equal(t, []string{"-", "new"}, valuesOf(t, c.cl, []byte("k1"), []byte("k2")))
	})
}

func TestRaceValueChangesBeforeAListingFetchesIt(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		values := map[uint64]string{mustPut(t, c.cl, "k", "old"): "old"}
		overwrite := sync.OnceFunc(func() { values[mustPut(t, c.cl, "k", "newer")] = "newer" })
		cl := c.scanClient(func(req *kringv1.ScanRequest, send func()) {
			req.MaxBytes = 1
			for _, l := range req.GetListings() {
				l.MaxBytes = 1
			}
			send()
			overwrite()
		})
		var items []client.Item
		for item, err := range cl.Scan(t.Context(), client.Range{Values: true}) {
			require.NoError(t, err)
			items = append(items, item)
		}
		require.Len(t, items, 1)
		require.Equal(t, values[items[0].Version], string(items[0].Value))
		require.Len(t, items[0].Value, int(items[0].Size))
	})
}
