package core

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// stuckDoor has a request that never ends.
type stuckDoor struct {
	core     *Core
	failure  error // of Serve
	closed   chan struct{}
	ended    bool // when Shutdown began, streams had been told to end
	shutdown time.Time
}

func (d *stuckDoor) Serve(net.Listener) error {
	if d.failure == nil {
		<-d.closed
	}
	return d.failure
}

func (d *stuckDoor) Shutdown(ctx context.Context) error {
	close(d.closed) // a second call panics
	d.shutdown = time.Now()
	select {
	case <-d.core.Ending():
		d.ended = true
	default:
	}
	<-ctx.Done()
	return ctx.Err()
}

// waiting is a listener at which a connection always waits.
type waiting struct{}

func (waiting) Accept() (net.Conn, error) {
	conn, _ := net.Pipe()
	return conn, nil
}

func (waiting) Close() error   { return nil }
func (waiting) Addr() net.Addr { return &net.TCPAddr{} }

func TestOrderOfTheShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCore(t, func(c *Config) { c.ShutdownDelay = 3 * time.Second })
		first, second := &stuckDoor{core: c, closed: make(chan struct{})}, &stuckDoor{core: c, closed: make(chan struct{})}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx, Port{first, waiting{}}, Port{second, waiting{}}, Port{second, waiting{}}) }()
		stop()
		synctest.Wait()
		require.ErrorContains(t, c.Ready(), "is stopping")
		require.NoError(t, <-ended)
		for _, d := range []*stuckDoor{first, second} {
			require.True(t, d.ended)
			require.Equal(t, c.Limits.ShutdownDelay, d.shutdown.Sub(c.Started))
		}
		require.Equal(t, c.Limits.ShutdownDelay+c.Limits.StopTimeout, time.Since(c.Started), "the doors share one time limit")
	})
}

func TestAFailedListenerStopsAllDoors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCore(t, func(c *Config) { c.ShutdownDelay = time.Hour })
		failed := &stuckDoor{core: c, closed: make(chan struct{}), failure: net.ErrClosed}
		other := &stuckDoor{core: c, closed: make(chan struct{})}
		require.ErrorIs(t, c.Run(t.Context(), Port{failed, waiting{}}, Port{other, waiting{}}), net.ErrClosed)
		require.Zero(t, other.shutdown.Sub(c.Started))
	})
}

func TestLobbyEvictsTheQuietestOfItsSilentGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, evicted := NewSlots(1, 3), make(chan time.Duration, 4)
		for _, quiet := range []time.Duration{time.Millisecond, time.Minute, time.Second, 0} {
			go func() {
				_, err := slots.Await(t.Context(), Guest{
					Host: "proxy", Quiet: func() time.Duration { return quiet },
					Identify: func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() },
				})
				if errors.Is(err, ErrOverload) {
					evicted <- quiet
				}
			}()
			synctest.Wait()
		}
		require.Equal(t, time.Minute, <-evicted)
		require.Empty(t, evicted)
	})
}

func TestLobby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, results := NewSlots(1, 3), make(chan string, 4)
		first := slots.Try("flood")
		require.Nil(t, slots.Try("other"))
		for _, client := range []string{"flood", "flood", "flood", "modest"} {
			go func() {
				slot, err := slots.Await(t.Context(), Guest{Host: "proxy", Identify: func(context.Context) (string, error) { return client, nil }})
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
		require.Empty(t, slots.groups)
	})
}
