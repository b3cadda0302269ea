package web

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// pipes is a listener in memory, for tests on virtual time.
type pipes struct {
	opened chan net.Conn
	closed chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.opened:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { close(p.closed); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8080} }

// TestShutdownDelay: after its context has ended, a gateway continues to serve new and kept connections for ShutdownDelay. Its
// answers end their connections, and /readyz says that it stops.
func TestShutdownDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := &pipes{opened: make(chan net.Conn), closed: make(chan struct{})}
		config := defaultSettings()
		config.ID, config.Listener, config.Client, config.Logger = "g1", listener, newTwin(), slog.New(slog.DiscardHandler)
		config.ShutdownDelay = 5 * time.Second
		g, err := config.build()
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- config.run(ctx, g) }()
		open := func() (net.Conn, *bufio.Reader) {
			client, server := net.Pipe()
			listener.opened <- server
			return client, bufio.NewReader(client)
		}
		ask := func(c net.Conn, from *bufio.Reader, path string) *http.Response {
			_, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
			require.NoError(t, err)
			response, err := http.ReadResponse(from, nil)
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, response.Body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response
		}
		kept, fromKept := open()
		require.False(t, ask(kept, fromKept, "/livez").Close)

		began := time.Now()
		cancel()
		synctest.Wait()
		again := ask(kept, fromKept, "/livez")
		require.Equal(t, http.StatusOK, again.StatusCode)
		require.True(t, again.Close, "the client opens its next connection to another gateway")
		fresh, fromFresh := open()
		require.Equal(t, http.StatusServiceUnavailable, ask(fresh, fromFresh, "/readyz").StatusCode)
		require.NoError(t, kept.Close())
		require.NoError(t, fresh.Close())
		require.NoError(t, <-ended)
		require.Equal(t, config.ShutdownDelay, time.Since(began))
	})
}
