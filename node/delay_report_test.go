package node

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestShortestRoundTripLastsWhileThePeerKeepsItsZone(t *testing.T) {
	var d peerRTTs
	after := func(zone string, boot uint64, took time.Duration) time.Duration {
		d = d.updated(&ring.Table{Members: []ring.Member{{Node: "n2", Zone: zone, Boot: boot}}}, []replica.Delay{{Node: "n2", Shortest: took}})
		return d["n2"].minRTT
	}
	require.EqualValues(t, 9, after("a", 1, 9))
	require.EqualValues(t, 5, after("a", 1, 5))
	require.EqualValues(t, 5, after("a", 1, 0), "no beacon was answered")
	require.EqualValues(t, 5, after(ring.JoinZone("a", "m"), 2, 100), "it has restarted on another machine")
	require.EqualValues(t, 70, after("b", 3, 70))
	require.Empty(t, d.updated(&ring.Table{}, []replica.Delay{{Node: "n2", Shortest: 1}}), "it is no member")
}

func TestVirtualSlowLinkKeepsItsShortestRoundTrip(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, ring.Settings{Partitions: 4, Replicas: 3, MinInSync: 2})
		v.healthy()
		reports := func(test func(p *kringv1.Delays_Peer) bool) func() bool {
			return func() bool {
				return slices.ContainsFunc(v.coordinator.beat(v.members[0].id).GetDelays().GetPeers(), test)
			}
		}
		await.Until(t, "a round trip is reported", reports(func(p *kringv1.Delays_Peer) bool { return p.GetShortestMicros() > 0 }))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { v.stutter(ctx, v.members[2].id, 160*time.Millisecond, 190*time.Millisecond) })
		await.Until(t, "the mean rises alone", reports(func(p *kringv1.Delays_Peer) bool {
			return p.GetBeaconMicros() > 50_000 && p.GetShortestMicros() > 0 && p.GetShortestMicros() < 10_000
		}))
		cancel()
		running.Wait()
	})
}
