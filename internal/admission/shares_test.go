package admission

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOneClientLeavesRoom(t *testing.T) {
	for want, b := range map[int]*Budget{224: NewBudget(256), 248: NewSlotBudget(256), 256: NewUncappedBudget(256)} {
		got := 0
		for b.TryCharge(Caller{}, 1) {
			got++
		}
		require.Equal(t, want, got)
		require.Equal(t, want < 256, b.TryCharge(Caller{Client: "next"}, 1))
	}
}

func TestWithdrawnRequestsAreNoFlood(t *testing.T) {
	for cause, floods := range map[error]bool{context.Canceled: true, errors.New("another try follows"): false} {
		virtual(t, cause.Error(), func(t *testing.T) {
			b := NewUncappedBudget(1)
			b.Charge(Caller{}, 5)
			ctx, cancel := context.WithCancelCause(t.Context())
			var all sync.WaitGroup
			for range minTimeouts {
				all.Go(func() {
					_, err := b.Acquire(ctx, Request{Cost: 1})
					assert.ErrorIs(t, err, context.Canceled)
				})
			}
			for range 4 { // others are served meanwhile
				<-time.After(time.Second / 4)
				b.Charge(Caller{}, -1)
			}
			cancel(cause)
			all.Wait()
			require.Equal(t, floods, b.AnyFlooding())
		})
	}
}

func TestALargeRequestHoldsBackOnlyLargeHolders(t *testing.T) {
	virtual(t, "it does not fit for long", func(t *testing.T) {
		b, modest, large := NewBudget(160), Caller{Client: "modest"}, Caller{Client: "large"}
		b.Charge(modest, 5)
		b.Charge(large, 50)
		go func() {
			_, err := b.Acquire(t.Context(), Request{Cost: 150})
			assert.Error(t, err)
		}()
		synctest.Wait()
		require.True(t, b.Resize(new(Ticket), modest, 1, false))
		require.False(t, b.Resize(new(Ticket), large, 1, false))
	})
}

func TestAFirstRequestPassesAGateThatFewClientsFill(t *testing.T) {
	virtual(t, "full", func(t *testing.T) {
		g := NewGates()
		passes := func(client int) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := g.Enter(ctx, lane, Request{Caller: Caller{Client: strconv.Itoa(client)}, Cost: 1})
			return err == nil
		}
		for range initialWindow {
			require.True(t, passes(0))
		}
		for client := 1; client < minInFlight; client++ {
			require.True(t, passes(client))
			require.False(t, passes(client))
		}
		require.False(t, passes(minInFlight))
	})
}

func TestASteadyQueueRefusesEarly(t *testing.T) {
	for burst, want := range map[int]struct{ served, early int64 }{90: {90, 0}, 300: {94, 170}} {
		virtual(t, strconv.Itoa(burst), func(t *testing.T) {
			b, began := NewUncappedBudget(1), time.Now()
			var served, early atomic.Int64
			var all sync.WaitGroup
			for range burst {
				all.Go(func() {
					ticket, err := b.Acquire(t.Context(), Request{Cost: 1, PredictableRate: true, Deadline: began.Add(10 * time.Second)})
					if err == nil {
						<-time.After(100 * time.Millisecond)
						ticket.Release()
						served.Add(1)
					} else if time.Since(began) < 3*time.Second {
						early.Add(1)
					}
				})
			}
			all.Wait()
			require.GreaterOrEqual(t, served.Load(), want.served)
			require.GreaterOrEqual(t, early.Load(), want.early)
		})
	}
}
