package core

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// stuckFrontend has a request that never ends.
type stuckFrontend struct {
	core     *Core
	failure  error // the result of Serve
	closed   chan struct{}
	ended    bool // when Shutdown began, streams had been told to end
	shutdown time.Time
}

func (d *stuckFrontend) Serve(net.Listener) error {
	if d.failure == nil {
		<-d.closed
	}
	return d.failure
}

func (d *stuckFrontend) Shutdown(ctx context.Context) error {
	close(d.closed) // a second call panics
	d.shutdown = time.Now()
	select {
	case <-d.core.ShuttingDown():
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
		first, second := &stuckFrontend{core: c, closed: make(chan struct{})}, &stuckFrontend{core: c, closed: make(chan struct{})}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx, Port{first, waiting{}}, Port{second, waiting{}}, Port{second, waiting{}}) }()
		stop()
		synctest.Wait()
		require.ErrorContains(t, c.Ready(), "is stopping")
		require.NoError(t, <-ended)
		for _, d := range []*stuckFrontend{first, second} {
			require.True(t, d.ended)
			require.Equal(t, c.Limits.ShutdownDelay, d.shutdown.Sub(c.Started))
		}
		require.Equal(t, c.Limits.ShutdownDelay+c.Limits.StopTimeout, time.Since(c.Started), "the doors share one time limit")
	})
}

func TestAFailedListenerStopsAllFrontends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCore(t, func(c *Config) { c.ShutdownDelay = time.Hour })
		failed := &stuckFrontend{core: c, closed: make(chan struct{}), failure: net.ErrClosed}
		other := &stuckFrontend{core: c, closed: make(chan struct{})}
		require.ErrorIs(t, c.Run(t.Context(), Port{failed, waiting{}}, Port{other, waiting{}}), net.ErrClosed)
		require.Zero(t, other.shutdown.Sub(c.Started))
	})
}
