package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/ring"
)

// stopAtOnce stops nodes cleanly, all at the same time, and returns how long that took.
func (v *virtual) stopAtOnce(members []*member) time.Duration {
	began := time.Now()
	var stopping sync.WaitGroup
	for _, m := range members {
		stopping.Go(func() { v.stop(m) })
	}
	stopping.Wait()
	return time.Since(began)
}

// TestAllStopAtOnce: if all nodes stop, they do not wait for handovers, and they lose no data. If one node stays, the
// others wait.
func TestAllStopAtOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
		v.healthy()
		cl := v.client()
		for k := range 32 {
			_, err := cl.Put(t.Context(), fmt.Appendf(nil, "key %d", k), []byte("value"))
			require.NoError(t, err)
		}
		deaf := func(is bool) {
			v.coordinator.mu.Lock()
			defer v.coordinator.mu.Unlock()
			v.coordinator.deaf = is
		}
		deaf(true) // so that nothing can be handed over
		require.Less(t, v.stopAtOnce(v.members), leaveStepTimeout/4)
		deaf(false)
		for _, m := range v.members {
			v.start(m)
		}
		v.healthy()
		for k := range 32 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			got, err := cl.Get(ctx, fmt.Appendf(nil, "key %d", k))
			cancel()
			require.NoError(t, err)
			require.Equal(t, "value", string(got.Value))
		}
		deaf(true)
		require.GreaterOrEqual(t, v.stopAtOnce(v.members[:2]), leaveStepTimeout, "one stays")
	})
}

// TestStopWaitsWhileHandoversAdvance: slow coordinators prolong a stop, but only up to its limit.
func TestStopWaitsWhileHandoversAdvance(t *testing.T) {
	const partitions = 16
	stop := func(t *testing.T, decidesEvery time.Duration) (took time.Duration, duties int) {
		t.Helper()
		v := newVirtual(t, 3, ring.Settings{Partitions: partitions, Replicas: 3, MinInSync: 2})
		v.healthy()
		m := v.coordinator
		allow := func(changes int) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.allowed = &changes
		}
		allow(0)
		stopped := make(chan time.Duration)
		go func() { stopped <- v.stopAtOnce(v.members[:1]) }()
		for took == 0 {
			select {
			case <-time.After(decidesEvery):
				allow(partitions / 4)
			case took = <-stopped:
			}
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.allowed = nil
		return took, countRoles(m.table, v.members[0].id)
	}
	bubble.Run(t, func(t *testing.T) {
		took, duties := stop(t, 800*time.Millisecond)
		require.Greater(t, took, leaveStepTimeout)
		require.Zero(t, duties)
	})
	bubble.Run(t, func(t *testing.T) {
		took, duties := stop(t, 2*time.Second)
		require.InDelta(t, leaveTotalTimeout, took, float64(time.Second))
		require.Positive(t, duties)
	})
}
