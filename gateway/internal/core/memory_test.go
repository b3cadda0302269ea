package core

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/admission"
)

const mib = 1 << 20

func withMemory(t *testing.T, test func(t *testing.T, m *MemoryBudget, charge func(client int) *MemoryCharge)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(16*mib, "bytes")
		test(t, m, func(client int) *MemoryCharge {
			return &MemoryCharge{Memory: m, Caller: admission.Caller{Client: strconv.Itoa(client)}}
		})
		<-time.After(time.Minute) // the queues stop their timers
		require.Zero(t, m.Used()+m.overdraftSlot.Used())
	})
}

func TestReadsStayWithinTheBudget(t *testing.T) {
	const reads, parts = 50, 4
	for part, together := range map[int]bool{10 << 10: true, 2 * mib: false} {
		withMemory(t, func(t *testing.T, m *MemoryBudget, charge func(int) *MemoryCharge) {
			began := time.Now()
			read := func(ctx context.Context) (arrived, size int, err error) {
				for ; arrived < parts && admission.ChargeBytes(ctx, part); arrived++ {
					assert.LessOrEqual(t, m.Used(), m.Limit())
					<-time.After(time.Millisecond)
				}
				return arrived, arrived * part, nil
			}
			var all sync.WaitGroup
			for i := range reads {
				all.Go(func() {
					c := charge(i % 3)
					defer c.Close()
					wait := func(n int) error { return c.WaitAdd(t.Context(), admission.Request{Cost: n}) }
					arrived, err := ReadMetered(t.Context(), c, wait, read)
					assert.NoError(t, err)
					assert.Equal(t, []int{parts, parts * part}, []int{arrived, c.Used()})
				})
			}
			all.Wait()
			require.Equal(t, together, time.Since(began) == parts*time.Millisecond)
		})
	}
}

func TestGrowingRequestsDoNotDeadlock(t *testing.T) {
	withMemory(t, func(t *testing.T, m *MemoryBudget, charge func(int) *MemoryCharge) {
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				c := charge(i % 3)
				defer c.Close()
				for range 16 {
					assert.NoError(t, c.WaitAdd(t.Context(), admission.Request{Cost: mib}))
					assert.LessOrEqual(t, m.Used(), 2*m.Limit())
					<-time.After(time.Millisecond)
				}
			})
		}
		all.Wait()
	})
}

func TestOnlyWhatDoesNotFitWaits(t *testing.T) {
	withMemory(t, func(t *testing.T, m *MemoryBudget, charge func(int) *MemoryCharge) {
		for _, size := range []int{16 * mib, 10 * mib} { // in the overdraft, and in the budget
			c := charge(0)
			require.NoError(t, c.WaitAdd(t.Context(), admission.Request{Cost: size}))
			time.AfterFunc(50*time.Second, c.Close)
		}
		go func() { assert.Equal(t, m.ErrFull, charge(0).WaitAdd(t.Context(), admission.Request{Cost: 10 * mib})) }()
		synctest.Wait()
		own, other := charge(0), charge(1)
		defer own.Close()
		defer other.Close()
		require.True(t, own.TryAdd(4*mib), "it passes a larger request of its client")
		require.False(t, own.TryAdd(1), "the rest is for other clients")
		require.True(t, other.TryAdd(2*mib))
		require.True(t, charge(0).TryAdd(SmallValueBytes))
	})
}
