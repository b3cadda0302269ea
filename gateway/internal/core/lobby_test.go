package core

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// joinQuietFrom adds a silent guest, for which the gateway waits from that time on. Until then, the guest waits for the gateway.
func joinQuietFrom(t *testing.T, slots *Slots, host string, from time.Duration) *Guest {
	t.Helper()
	began := time.Now()
	g, err := slots.Join(t.Context(), host, func() time.Duration { return max(time.Since(began)-from, 0) })
	require.NoError(t, err)
	return g
}

func evicted(guests ...*Guest) (each []bool) {
	for _, g := range guests {
		each = append(each, context.Cause(g.Context()) == error(ErrOverload)) //nolint:errorlint // Is compares only codes
	}
	return each
}

// TestAFullLobbyKeepsGuestsThatWaitForTheGateway: in a storm of TLS connections, any of them may be a probe.
func TestAFullLobbyKeepsGuestsThatWaitForTheGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, began := NewSlots(1, 50), time.Now()
		var waiting []*Guest
		for range 49 {
			waiting = append(waiting, joinQuietFrom(t, slots, "proxy", time.Hour))
		}
		spare := joinQuietFrom(t, slots, "proxy", 3*time.Second)
		last := joinQuietFrom(t, slots, "proxy", time.Hour)
		require.InDelta(t, 3+1.5*leastQuiet.Seconds(), time.Since(began).Seconds(), leastQuiet.Seconds()/2)
		require.Equal(t, []bool{true}, evicted(spare))

		began = time.Now()
		time.AfterFunc(time.Second+time.Millisecond, last.Leave)
		joinQuietFrom(t, slots, "proxy", time.Hour)
		require.Equal(t, time.Second+time.Millisecond, time.Since(began))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := slots.Join(ctx, "proxy", nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotContains(t, evicted(waiting...), true)
		require.EqualValues(t, 1, slots.Stats().Refused)
	})
}

func TestAFullLobbyEvictsSpareConnectionsAndThenTheFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := NewSlots(1, 5)
		spare := joinQuietFrom(t, slots, "pool", 0)
		<-time.After(SlotTurn / 2)
		distant := joinQuietFrom(t, slots, "distant", 0)
		guests := []*Guest{spare, distant}
		for range 3 {
			guests = append(guests, joinQuietFrom(t, slots, "proxy", time.Hour))
			guests[len(guests)-1].Refused("flood")
		}
		<-time.After(SlotTurn / 2)
		began := time.Now()
		joinQuietFrom(t, slots, "first", 0)
		require.Equal(t, []bool{true, false, false, false, false}, evicted(guests...))
		joinQuietFrom(t, slots, "second", 0)
		require.Equal(t, []bool{true, false, false, false, true}, evicted(guests...))
		require.Zero(t, time.Since(began))
	})
}

// TestAGuestNeedNotWaitWhileSlotsAreFree: otherwise, the lobby would refuse it for as long as its client floods.
func TestAGuestNeedNotWaitWhileSlotsAreFree(t *testing.T) {
	slots := NewSlots(1, 1)
	first, guest := slots.Try("flood"), joinQuietFrom(t, slots, "proxy", 0)
	defer guest.Leave()
	require.True(t, guest.WouldWait("flood"))
	first.Release()
	require.False(t, guest.WouldWait("flood"))
	require.Zero(t, slots.budget.Used())
}

func TestLobby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, results := NewSlots(1, 3), make(chan string, 4)
		first := slots.Try("flood")
		require.Nil(t, slots.Try("other"))
		for _, client := range []string{"flood", "flood", "flood", "modest"} {
			guest := joinQuietFrom(t, slots, "proxy", 0)
			go func() {
				slot, err := guest.Await(client, nil)
				results <- fmt.Sprint(client, " ", err == nil)
				if err == nil {
					slot.Release()
				}
			}()
			synctest.Wait()
		}
		require.Equal(t, "flood false", <-results)
		require.False(t, first.Wanted())
		<-time.After(SlotTurn)
		require.True(t, first.Wanted())
		first.Release()
		require.ElementsMatch(t, []string{"flood true", "flood true", "modest true"}, []string{<-results, <-results, <-results})
		<-time.After(time.Second) // the timer of the queues ends
		require.Empty(t, slots.lobby.groups)
		require.Zero(t, slots.lobby.guests)
	})
}
