package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// stalled is a cluster whose puts wait until it opens.
type stalled struct {
	core.Backend
	open    chan struct{}
	waiting atomic.Int64
}

func (s *stalled) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	select {
	case <-s.open:
		return s.Backend.Put(ctx, key, value, options...)
	case <-ctx.Done():
		return client.Result{}, kverr.New(kverr.Unavailable, "offline")
	}
}

// startStalledBatch sends as much of a batch as the sockets take, and returns when its first line waits.
func startStalledBatch(
	t *testing.T, query string, lines int, change ...func(*settings),
) (*harness, *stalled, *net.TCPConn) {
	cluster := &stalled{open: make(chan struct{})}
	h := start(t, append(change, func(s *settings) { cluster.Backend, s.Client = s.Client, cluster })...)
	body, c := strings.Repeat(`{"key":"k","value":"v"}`+"\n", lines), h.dial().(*net.TCPConn)
	go fmt.Fprintf(c, "POST %s?quiet=true%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", api.BatchPath, query, len(body), body)
	await.Until(t, "a line to wait", func() bool { return cluster.waiting.Load() > 0 })
	return h, cluster, c
}

func TestBatchEndsWithItsClient(t *testing.T) {
	for _, c := range []struct {
		name, query string
		lines       int
	}{
		{"all lines were read", "", 10}, {"lines wait in the socket", "", 1000}, {"the close waits behind lines", "&timeout=1s", 500_000},
		{"and no line ends", "&timeout=1m", 500_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			h, _, conn := startStalledBatch(t, c.query, c.lines)
			require.NoError(t, conn.Close())
			began := time.Now()
			defer func() { require.Less(t, time.Since(began), time.Minute/2) }()
			await.Until(t, "the batch to end", func() bool { return h.server.core.BodyMemory.Used() == 0 })
		})
	}
}

func TestBatchOfAClientThatHasFinishedSending(t *testing.T) {
	_, cluster, conn := startStalledBatch(t, "", 10)
	require.NoError(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	require.NoError(t, conn.CloseWrite())
	response, err := http.ReadResponse(newReader(conn), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	close(cluster.open)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.JSONEq(t, `{"lines":10,"failed":0}`, string(body))
}
