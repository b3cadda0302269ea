package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// stutter lets no traffic of a host pass for the first part of each period, until ctx ends.
func (v *virtual) stutter(ctx context.Context, host ring.NodeID, stopped, period time.Duration) {
	for ctx.Err() == nil {
		v.fabric.isolate(string(host), true)
		v.pass(stopped)
		v.fabric.isolate(string(host), false)
		v.pass(period - stopped)
	}
}

func (v *virtual) sideline(id ring.NodeID, sidelined bool) {
	v.coordinator.mu.Lock()
	defer v.coordinator.mu.Unlock()
	v.coordinator.update(func(t *ring.Table) *ring.Table {
		m := *t.Member(id)
		m.Sidelined = sidelined
		return t.WithMember(t.Version+1, m)
	})
}

// TestVirtualSlowNode sidelines a node that stands still most of the time, and then cuts the power of another one.
func TestVirtualSlowNode(t *testing.T) {
	h := new(history)
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, ring.Settings{Partitions: 4, Replicas: 3, MinInSync: 2})
		cl, slowNode, other := v.client(), v.members[2].id, v.members[0]
		write := func() time.Duration {
			began := time.Now()
			_, err := cl.Put(t.Context(), []byte("probe"), nil)
			require.NoError(t, err)
			return time.Since(began)
		}
		isAside := func() bool {
			return !slices.ContainsFunc(v.coordinator.current().Partitions, func(p ring.Partition) bool {
				return len(p.Joining) != 1 || p.Joining[0].Node != slowNode
			})
		}
		v.healthy()
		h.start = time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for id := range 4 {
			running.Go(func() { h.work(ctx, cl, id, rand.New(rand.NewPCG(1, uint64(id)))) })
		}
		running.Go(func() { v.stutter(ctx, slowNode, 160*time.Millisecond, 190*time.Millisecond) })
		await.Until(t, "a peer reports the delay", func() bool {
			return slices.ContainsFunc(v.coordinator.beat(other.id).GetDelays().GetPeers(), func(p *kringv1.Delays_Peer) bool {
				return p.GetNodeId() == string(slowNode) && p.GetBeaconMicros() > 50_000
			})
		})
		v.sideline(slowNode, true)
		await.Until(t, "its copies are sidelined", isAside)
		v.pass(time.Second)
		for range 20 {
			require.Less(t, write(), 10*time.Millisecond)
			v.pass(17 * time.Millisecond)
		}
		v.powerCut(other, rand.New(rand.NewPCG(1, 1)))
		require.Less(t, write(), 3*time.Second)
		v.start(other)
		await.Until(t, "its copies are sidelined again", isAside)
		cancel()
		running.Wait()
		v.sideline(slowNode, false)
		v.healthy()
		await.Until(t, "all copies agree", func() bool { return copiesAgreeOn(t, cl, 4) })
	})
	require.Equal(t, porcupine.Ok, porcupine.CheckOperationsTimeout(registers, h.ops, time.Minute))
}
