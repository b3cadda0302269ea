package identity

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/internal/testkit/await"
)

// TestHandshakesTakeTurns has a host that has used up its turns.
func TestHandshakesTakeTurns(t *testing.T) {
	w, err := NewWebCertificates(nil, filesIn(writePair(t, "public", time.Now())), nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer plain.Close()
	turns := admission.NewBudget(8)
	l := newListener(plain, w, handshakeLimiter{turns}, nil)
	held, err := turns.Acquire(t.Context(), admission.Request{Caller: admission.Caller{Client: "127.0.0.1", Backpressured: true}, Cost: 7})
	require.NoError(t, err)

	connect := func(from string) (client *tls.Conn, server net.Conn, ended <-chan error) {
		raw, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", plain.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { raw.Close() })
		server, err = l.Accept()
		require.NoError(t, err)
		go func() {
			defer server.Close()
			_, _ = server.Read(make([]byte, 1)) // it ends with the client
		}()
		client, result := tls.Client(raw, &tls.Config{InsecureSkipVerify: true}), make(chan error, 1) //nolint:gosec // its own server
		go func() { result <- client.HandshakeContext(t.Context()) }()
		return client, server, result
	}
	waiting := func(n int) {
		await.Until(t, "handshakes to begin or to end", func() bool { return turns.Stats().Waiting == n })
	}
	leaves, _, _ := connect("127.0.0.1")
	waiting(1)
	_, server, stays := connect("127.0.0.1")
	waiting(2)
	_, _, other := connect("127.0.0.2")
	require.NoError(t, <-other)
	require.NoError(t, leaves.NetConn().Close())
	waiting(1)

	await.Until(t, "the hello to get old", func() bool { return socket.SinceLastReceive(socket.TCPConnOf(server)) > 20*time.Millisecond })
	require.Zero(t, socket.IdleTime(server), "the client waits for the gateway")
	held.ReleaseUnmeasured()
	require.NoError(t, <-stays)
	await.Until(t, "the gateway to wait for the client", func() bool { return socket.IdleTime(server) > 0 })
	require.Less(t, socket.IdleTime(server), time.Hour)
}
