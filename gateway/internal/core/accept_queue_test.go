package core

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// joinQuietFrom adds an unidentified connection, for which the gateway waits from that time on. Until then, the
// connection waits for the gateway.
func joinQuietFrom(t *testing.T, slots *Slots, host string, from time.Duration) *PendingConn {
	t.Helper()
	began := time.Now()
	g, err := slots.Enqueue(t.Context(), host, func() time.Duration { return max(time.Since(began)-from, 0) })
	require.NoError(t, err)
	return g
}

func evicted(conns ...*PendingConn) (each []bool) {
	for _, g := range conns {
		each = append(each, context.Cause(g.Context()) == error(ErrOverload)) //nolint:errorlint // Is compares only codes
	}
	return each
}

// TestAFullAcceptQueueKeepsConnectionsThatWaitForTheGateway: in a storm of TLS connections, any of them may be a probe.
func TestAFullAcceptQueueKeepsConnectionsThatWaitForTheGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, began := NewSlots(1, 50), time.Now()
		var waiting []*PendingConn
		for range 49 {
			waiting = append(waiting, joinQuietFrom(t, slots, "proxy", time.Hour))
		}
		spare := joinQuietFrom(t, slots, "proxy", 3*time.Second)
		last := joinQuietFrom(t, slots, "proxy", time.Hour)
		require.InDelta(t, 3+1.5*minIdleBeforeEviction.Seconds(), time.Since(began).Seconds(), minIdleBeforeEviction.Seconds()/2)
		require.Equal(t, []bool{true}, evicted(spare))

		began = time.Now()
		time.AfterFunc(time.Second+time.Millisecond, last.Dequeue)
		joinQuietFrom(t, slots, "proxy", time.Hour)
		require.Equal(t, time.Second+time.Millisecond, time.Since(began))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := slots.Enqueue(ctx, "proxy", nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotContains(t, evicted(waiting...), true)
		require.EqualValues(t, 1, slots.Stats().Refused)
	})
}

func TestAFullAcceptQueueEvictsSpareConnectionsAndThenTheFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := NewSlots(1, 5)
		spare := joinQuietFrom(t, slots, "pool", 0)
		<-time.After(SlotTurn / 2)
		distant := joinQuietFrom(t, slots, "distant", 0)
		conns := []*PendingConn{spare, distant}
		for range 3 {
			conns = append(conns, joinQuietFrom(t, slots, "proxy", time.Hour))
			conns[len(conns)-1].MarkRefused("flood")
		}
		<-time.After(SlotTurn / 2)
		began := time.Now()
		joinQuietFrom(t, slots, "first", 0)
		require.Equal(t, []bool{true, false, false, false, false}, evicted(conns...))
		joinQuietFrom(t, slots, "second", 0)
		require.Equal(t, []bool{true, false, false, false, true}, evicted(conns...))
		require.Zero(t, time.Since(began))
	})
}

// TestAPendingConnectionNeedNotWaitWhileSlotsAreFree: otherwise, the accept queue would refuse it for as long as its
// client floods.
func TestAPendingConnectionNeedNotWaitWhileSlotsAreFree(t *testing.T) {
	slots := NewSlots(1, 1)
	first, pending := slots.TryAcquire("flood"), joinQuietFrom(t, slots, "proxy", 0)
	defer pending.Dequeue()
	require.True(t, pending.WouldWait("flood"))
	first.Release()
	require.False(t, pending.WouldWait("flood"))
	require.Zero(t, slots.budget.Used())
}

func TestAcceptQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, results := NewSlots(1, 3), make(chan string, 4)
		first := slots.TryAcquire("flood")
		require.Nil(t, slots.TryAcquire("other"))
		for _, client := range []string{"flood", "flood", "flood", "modest"} {
			pending := joinQuietFrom(t, slots, "proxy", 0)
			go func() {
				slot, err := pending.AwaitSlot(client, nil)
				results <- fmt.Sprint(client, " ", err == nil)
				if err == nil {
					slot.Release()
				}
			}()
			synctest.Wait()
		}
		require.Equal(t, "flood false", <-results)
		require.False(t, first.ShouldYield())
		<-time.After(SlotTurn)
		require.True(t, first.ShouldYield())
		first.Release()
		require.ElementsMatch(t, []string{"flood true", "flood true", "modest true"}, []string{<-results, <-results, <-results})
		<-time.After(time.Second) // the timer of the queues ends
		require.Empty(t, slots.acceptQueue.groups)
		require.Zero(t, slots.acceptQueue.size)
	})
}
