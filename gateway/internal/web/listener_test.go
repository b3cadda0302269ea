package web

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
)

// TestHandlersLearnThatTheClientHasGone checks that net/http cancels the request's context when the client disconnects.
func TestHandlersLearnThatTheClientHasGone(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	began, learnt := make(chan struct{}), make(chan error, 1)
	open := newConnections(core.NewSlots(1), 0)
	accepting := open.listen(l)
	server := &http.Server{
		ConnContext: connContext, ConnState: open.connState, ReadHeaderTimeout: patience,
		Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			r.Context().Value(connKey{}).(*conn).answering.Store(true)
			close(began)
			<-r.Context().Done()
			learnt <- context.Cause(r.Context())
		}),
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(accepting) }()
	client, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	_, err = io.WriteString(client, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	require.NoError(t, err)
	<-began
	require.NoError(t, client.Close())
	require.ErrorIs(t, <-learnt, context.Canceled)
	require.NoError(t, server.Close())
	require.ErrorIs(t, <-served, http.ErrServerClosed)
}

// TestABrokenAnswerIsAnErrorInHTTP10: proxies such as nginx use HTTP/1.0, which has no other end of a stream than that of
// the connection.
func TestABrokenAnswerIsAnErrorInHTTP10(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		(&exchange{request: r}).breakOff()
		panic(http.ErrAbortHandler)
	}))
	open := newConnections(core.NewSlots(1), 0)
	accepting := open.listen(server.Listener)
	server.Listener, server.Config.ConnContext, server.Config.ConnState = accepting, connContext, open.connState
	server.Start()
	defer server.Close()
	client, err := net.Dial("tcp", accepting.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	_, err = io.WriteString(client, "GET / HTTP/1.0\r\n\r\n")
	require.NoError(t, err)
	_, err = io.ReadAll(client)
	require.ErrorIs(t, err, syscall.ECONNRESET)
}
