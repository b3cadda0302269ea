package fence

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

var closesA = ring.Fence{Number: 5, Restoring: restoring.Set("", restoring.Range{Prefix: "a"})}

func TestClosedRangeRefusesOnlyItsClients(t *testing.T) {
	g, a, b := new(Gate), []byte("a1"), []byte("b1")
	g.Set(closesA, ring.Fence{})
	both := &kringv1.Request{Key: b, Parts: []*kringv1.Request_Part{{Key: b}, {Key: a}}}
	require.Equal(t, restoring.ErrClosed, g.CheckRanges(&kringv1.Request{Key: a}, nil))
	require.Equal(t, restoring.ErrClosed, admit(g, both))
	require.Nil(t, admit(g, &kringv1.Request{Key: b}))
	require.Nil(t, admit(g, &kringv1.Request{Key: a, Restore: true}))
}

// admit returns the node's refusal of a write, or nil.
func admit(g *Gate, write *kringv1.Request) *kverr.Error {
	permit, refused := g.AdmitWrite(write.Fence)
	defer permit.Release()
	if refused != nil {
		return refused
	}
	return g.CheckRanges(write, permit)
}

func TestOnlyTheOwnerRestoresIntoARange(t *testing.T) {
	g := new(Gate)
	ranges := restoring.Set("", restoring.Range{Prefix: "a", Owner: 7})
	ranges = restoring.Set(ranges, restoring.Range{Prefix: "merged", Owner: 5, Open: true})
	g.Set(ring.Fence{Number: 9, Restoring: ranges}, ring.Fence{})
	restore := func(key string, number uint64) *kverr.Error {
		return admit(g, &kringv1.Request{Key: []byte(key), Restore: true, Fence: number})
	}
	for key, owner := range map[string]uint64{"a1": 7, "merged1": 5} {
		for _, number := range []uint64{0, 4, 5, 7, 9} {
			require.Equal(t, number == owner, restore(key, number) == nil, "%s under %d", key, number)
		}
	}
	require.Nil(t, restore(".redis/pages/{a}x/1", 7), "the pages of its collections")
	require.Equal(t, errFenceUnknown, restore("a1", 10))
	require.Nil(t, admit(g, &kringv1.Request{Key: []byte("merged1")}), "a client")
	require.Nil(t, g.CheckRanges(&kringv1.Request{Key: []byte("a1"), Restore: true}, nil), "a dry run")

	g.Set(ring.Fence{Number: 10, Mode: ring.FenceReadOnly, Restoring: ranges}, ring.Fence{})
	require.Equal(t, restoring.ErrNotOwner, restore("a1", 7))
	g.Set(ring.Fence{Number: 11}, ring.Fence{})
	require.Equal(t, restoring.ErrNotOwner, restore("a1", 7), "a late write after the restore")
}

func TestPauseDelaysOnlyTheWritesToItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, a, b := new(Gate), &kringv1.Request{Key: []byte("a1")}, &kringv1.Request{Key: []byte("b1")}
		g.Set(ring.Fence{}, ring.Fence{})
		require.NoError(t, g.Pause(1, []byte("a"), time.Second))
		require.Equal(t, errPaused, admit(g, a))
		transaction := &kringv1.Request{Key: b.Key, Parts: []*kringv1.Request_Part{{Key: a.Key}}}
		require.Equal(t, errPaused, admit(g, transaction))
		require.Nil(t, admit(g, b))
		require.Nil(t, g.CheckRanges(a, nil), "a read")
		require.NoError(t, g.Pause(1, []byte("a"), 0))
		require.Nil(t, admit(g, a))

		for id := range uint64(maxPauses) {
			require.NoError(t, g.Pause(id+2, []byte("a"), time.Second))
		}
		require.Error(t, g.Pause(100, []byte("b"), time.Second))
		synctest.Sleep(time.Second)
		require.Nil(t, admit(g, a), "a pause ends without its gateway")
	})
}

func TestClosingARangeWaitsForEarlierWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(Gate)
		g.Set(ring.Fence{}, ring.Fence{})
		write, refused := g.AdmitWrite(0)
		require.Nil(t, refused)
		g.Set(closesA, ring.Fence{})
		_, err := g.awaitDrained(t.Context(), closesA.Number)
		require.Error(t, err)
		write.Release()
		_, err = g.awaitDrained(t.Context(), closesA.Number)
		require.NoError(t, err)
	})
}

type emptyListings struct{ kringv1.DataServiceServer }

func (emptyListings) Scan(context.Context, *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	return new(kringv1.ScanResponse), nil
}

func TestListingsOfAClosedRange(t *testing.T) {
	g := new(Gate)
	g.Set(closesA, ring.Fence{})
	server, open := g.GuardListings(emptyListings{}), []byte("b")
	_, err := server.Scan(t.Context(), &kringv1.ScanRequest{})
	require.ErrorIs(t, kverr.FromGRPC(err), restoring.ErrClosed)
	for _, req := range []*kringv1.ScanRequest{{From: open}, {Restore: true}, {Positions: true}} {
		_, err := server.Scan(t.Context(), req)
		require.NoError(t, err)
	}
	shared := []*kringv1.ScanRequest_Listing{{From: open}, {}}
	resp, err := server.Scan(t.Context(), &kringv1.ScanRequest{From: open, Listings: shared})
	require.NoError(t, err)
	require.True(t, resp.Listings[0].Alone && resp.Listings[1].Alone, "a closed listing does not fail its neighbor")
}
