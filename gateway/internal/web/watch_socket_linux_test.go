package web

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// unsentBytes returns what waits in the socket of the gateway's only watcher.
func unsentBytes(t *testing.T, srv *Server) (unsent int) {
	srv.watchers.mu.Lock()
	defer srv.watchers.mu.Unlock()
	for w := range srv.watchers.all {
		raw, err := w.out.socket.SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) { unsent, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD) }))
		require.NoError(t, err)
	}
	return unsent
}

// TestAStalledWatcherGivesWay: there is one place, and its holder reads nothing.
func TestAStalledWatcherGivesWay(t *testing.T) {
	batches := make(chan []*client.Change)
	h := start(t, func(c *settings) { c.Client, c.MaxWatchBytes = scripted{c.Client.(*twin), batches}, 1 })
	stalled, err := net.Dial("tcp", h.address)
	require.NoError(t, err)
	defer stalled.Close()
	_, err = fmt.Fprintf(stalled, "GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
	require.NoError(t, err)
	batches <- slices.Repeat(putOf(4000), 5000)
	await.Until(t, "the socket is full", func() bool { return unsentBytes(t, h.server) >= watchUnsentBytes })
	require.LessOrEqual(t, unsentBytes(t, h.server), 2*watchWriteBytes)

	body := openWatch(t, "http://"+h.address+"/v1/watch", "", http.Header{"Accept": {ndjson}})
	defer body.Close()
	batches <- slices.Repeat(putOf(4000), 2)
	for lines, n := bufio.NewScanner(body), 0; n < 3; n++ {
		require.True(t, lines.Scan(), "the second watcher gets the place")
	}
	_, err = io.Copy(io.Discard, stalled)
	require.ErrorIs(t, err, syscall.ECONNRESET, "after a normal close, the kernel would keep the unsent data")
}
