package fence

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

var closesA = ring.Fence{Number: 5, Restoring: restoring.Set("", "a", true)}

func TestClosedRangeRefusesOnlyItsClients(t *testing.T) {
	g, a, b := new(Gate), []byte("a1"), []byte("b1")
	g.Set(closesA, ring.Fence{})
	require.True(t, g.Closes(&kringv1.Request{Key: a}))
	require.True(t, g.Closes(&kringv1.Request{Key: b, Parts: []*kringv1.Request_Part{{Key: b}, {Key: a}}}))
	require.False(t, g.Closes(&kringv1.Request{Key: b}))
	require.False(t, g.Closes(&kringv1.Request{Key: a, Restore: true}))
	require.Zero(t, refusal(g, 0))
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
