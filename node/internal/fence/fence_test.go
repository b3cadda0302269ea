package fence

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func refusal(g *Gate, number uint64) kverr.Code {
	pass, err := g.AdmitWrite(number)
	if err != nil {
		return err.Code
	}
	pass.Release()
	return 0
}

func TestWhoMayWrite(t *testing.T) {
	require.Equal(t, kverr.Unavailable, refusal(new(Gate), 0), "the partition map may bring a closed fence")
	const refused, later = kverr.ReadOnly, kverr.Unavailable
	for mode, want := range map[ring.FenceMode][4]kverr.Code{ // for a client, an earlier holder, the present one, and a later one
		ring.FenceOpen:      {0, refused, refused, later},
		ring.FenceClosing:   {refused, refused, refused, later},
		ring.FenceReadOnly:  {refused, refused, refused, later},
		ring.FenceStandby:   {refused, refused, 0, later},
		ring.FencePromoting: {refused, refused, 0, later},
	} {
		g := new(Gate)
		g.Set(ring.Fence{Number: 5, Mode: mode}, ring.Fence{})
		require.Equal(t, want, [4]kverr.Code{refusal(g, 0), refusal(g, 4), refusal(g, 5), refusal(g, 6)}, "mode %d", mode)
	}
}

func TestPeersTellOfAFenceThatTheMapLacks(t *testing.T) {
	var knows, cutOff, third Gate
	knows.Set(ring.Fence{Number: 5, Mode: ring.FenceReadOnly}, ring.Fence{})
	cutOff.Set(ring.Fence{}, ring.Fence{})
	third.Set(ring.Fence{}, ring.Fence{})
	cutOff.ObservePeerFence(knows.ClosedFenceNumber())
	third.ObservePeerFence(cutOff.ClosedFenceNumber())
	third.ObservePeerFence(0)
	require.Equal(t, kverr.Unavailable, refusal(&third, 0))
	third.Set(ring.Fence{Number: 6}, ring.Fence{})
	require.Zero(t, refusal(&third, 0))
	require.Zero(t, third.ClosedFenceNumber(), "an open fence delays no write of a peer")
}

func TestAwaitFenceWaitsForEveryEarlierWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := replica.Position{Partition: 3, Epoch: 2, Applied: 9}
		s := &Server{
			CheckCluster:    func(context.Context) error { return nil },
			LogStatuses:     func() []replica.Status { return []replica.Status{{Partition: 3, Epoch: 2, Last: 9}} },
			LeasedPositions: func() []replica.Position { return []replica.Position{at} },
		}
		proven := func() bool {
			resp, err := s.AwaitFence(t.Context(), &kringv1.AwaitFenceRequest{Number: 5})
			return err == nil && len(resp.GetPartitions()) == 1
		}
		s.Set(ring.Fence{}, ring.Fence{})
		write, refused := s.AdmitWrite(0)
		require.Nil(t, refused)
		require.False(t, proven(), "the node does not know the fence")
		s.Set(ring.Fence{Number: 4, Mode: ring.FenceClosing}, ring.Fence{})
		s.Set(ring.Fence{Number: 5, Mode: ring.FenceClosing}, ring.Fence{})
		require.False(t, proven(), "a write is in flight")
		write.Release()
		require.True(t, proven())
		at.Applied = 8
		require.False(t, proven(), "a write with an unknown outcome is in the log")
		at.Applied, at.Unsettled = 9, true
		require.False(t, proven(), "a transaction lacks its other partitions")
		at.Unsettled, at.Epoch = false, 3
		require.False(t, proven(), "the end of the log is that of another epoch")
	})
}

func TestFenceOnTheDiskOutvotesAnOlderMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(Gate)
		g.Set(ring.Fence{Number: 3}, ring.Fence{Number: 5, Mode: ring.FenceReadOnly})
		require.Equal(t, kverr.ReadOnly, refusal(g, 0))
		g.Set(ring.Fence{Number: 9, Mode: ring.FenceStandby}, ring.Fence{Number: 5, Promoted: true})
		require.Zero(t, refusal(g, 0))
		require.NotZero(t, refusal(g, 9), "no applier writes after a promotion")
		_, err := g.awaitDrained(t.Context(), 3)
		require.ErrorIs(t, err, errAheadOfCoordinators)
	})
}
