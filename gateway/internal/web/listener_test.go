package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// send opens a connection, and sends a request with these header lines.
func (h *harness) send(line string, headers ...string) *net.TCPConn {
	h.t.Helper()
	c := h.dial()
	h.t.Cleanup(func() { c.Close() })
	_, err := io.WriteString(c, line+" HTTP/1.1\r\nHost: "+h.address+"\r\n"+strings.Join(append(headers, "\r\n"), "\r\n"))
	require.NoError(h.t, err)
	return c.(*net.TCPConn)
}

// hold makes the calls for the key "held" wait until release is called. Each sends its context to began.
func (h *harness) hold() (began <-chan context.Context, release func()) {
	contexts, released := make(chan context.Context, 100), make(chan struct{})
	h.twin.before = func(ctx context.Context, _ string, key []byte) error {
		if string(key) == "held" {
			contexts <- ctx
			select {
			case <-released:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	return contexts, func() { close(released) }
}

func TestHandlersLearnThatTheClientHasGone(t *testing.T) {
	h := start(t)
	began, _ := h.hold()
	c := h.send("GET /v1/kv/held")
	ctx := <-began
	require.NoError(t, c.Close())
	<-ctx.Done()
}

func TestAClientThatHasFinishedSendingGetsItsAnswer(t *testing.T) {
	h := start(t)
	began, release := h.hold()
	c := h.send("DELETE /v1/kv/held")
	<-began
	require.NoError(t, c.CloseWrite())
	in := newReader(c)
	_, err := in.Peek(1) // the gateway has seen the end
	require.NoError(t, err)
	release()
	require.Equal(t, 204, h.readAnswer(in, http.MethodDelete).StatusCode)
}

// TestConnectionsAreShared has a flood, a modest client and a probe behind one proxy.
func TestConnectionsAreShared(t *testing.T) {
	const slots, queueSize, callers = 32, 8, 50
	h := start(t, func(c *settings) {
		c.MaxConnections, c.MaxWaitingConnections, c.TrustedProxies = slots, queueSize, []string{"127.0.0.1"}
	})
	h.twin.put("held", "v", client.Attributes{})
	began, release := h.hold()
	stats := h.server.core.ConnSlots.Stats
	var flood []net.Conn
	for i := range callers {
		flood = append(flood, h.send("GET /v1/kv/held", "X-Forwarded-For: 10.0.0.1"))
		await.Until(t, "the connection to be served, to wait or to be refused", func() bool {
			return len(began)+stats().Waiting+int(stats().Refused) == i+1
		})
	}
	require.Equal(t, 200, h.do(http.MethodGet, "/livez", nil).StatusCode)
	require.Equal(t, 200, h.do(http.MethodGet, "/v1/cluster", nil, "X-Forwarded-For: 10.0.0.1").StatusCode)
	require.Equal(t, 201, h.do(http.MethodPut, keyPathPrefix+"k", []byte("v"), "X-Forwarded-For: 10.0.0.2").StatusCode)
	require.Less(t, len(began), slots)

	for _, c := range flood[callers-2:] { // they are refused, and go on sending
		_, err := io.WriteString(c, "\r\n")
		require.NoError(t, err)
	}
	release() // the served connections stay open, so the gateway must end them
	refused := 0
	for _, c := range flood {
		if a := h.readAnswer(newReader(c), http.MethodGet); a.StatusCode != http.StatusOK {
			require.Equal(t, "busy", a.problem(t).Code)
			require.Equal(t, "1", a.Header.Get("Retry-After"))
			refused++
		}
	}
	require.EqualValues(t, stats().Refused, refused)
	require.InDelta(t, callers-slots*7/8-queueSize, refused, 4)
}

// TestTheAcceptQueueKeepsOnlyClientsThatWait: otherwise, each slot would go to a caller that has given up, and no flood would show.
func TestTheAcceptQueueKeepsOnlyClientsThatWait(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxConnections = 1 })
	began, release := h.hold()
	h.send("DELETE /v1/kv/held", "Connection: close")
	<-began
	waiting := func(n int) {
		await.Until(t, fmt.Sprint(n, " connections to wait"), func() bool { return h.server.core.ConnSlots.Stats().Waiting == n })
	}
	leaves := h.send("DELETE /v1/kv/held")
	waiting(1)
	stays := h.send("DELETE /v1/kv/k")
	waiting(2)
	require.NoError(t, leaves.Close())
	require.NoError(t, stays.CloseWrite())
	in := newReader(stays)
	_, err := in.Peek(1) // the gateway has seen the end
	require.NoError(t, err)
	waiting(1)
	release()
	require.Equal(t, 204, h.readAnswer(in, http.MethodDelete).StatusCode)
	require.Empty(t, began)
}

func TestBodiesAreShared(t *testing.T) {
	const size, uploads = 100_000, 20
	h := start(t, func(c *settings) { c.MaxValueBytes, c.MaxBodyBytes, c.BodyGrace = size, 16*size, time.Hour })
	bodies := h.server.core.BodyMemory
	var slow []net.Conn
	for range uploads {
		slow = append(slow, h.send("PUT /v1/kv/k", "Authorization: Bearer uploader", fmt.Sprint("Content-Length: ", size)))
	}
	await.Until(t, "all uploads to begin", func() bool { return int(bodies.Used())/size+bodies.Stats().Waiting == uploads })
	require.Equal(t, 201, h.do(http.MethodPut, keyPathPrefix+"k", make([]byte, size)).StatusCode)
	var all sync.WaitGroup
	for _, c := range slow {
		all.Go(func() {
			_, err := c.Write(make([]byte, size))
			assert.NoError(t, err)
		})
	}
	all.Wait()
	for _, c := range slow {
		require.Equal(t, 204, h.readAnswer(newReader(c), http.MethodPut).StatusCode)
	}
}

func TestAnUploadEndsWithItsClientWhileItWaits(t *testing.T) {
	h := start(t)
	bodies := h.server.core.BodyMemory
	bodies.Add(bodies.Limit())
	c := h.send("PUT /v1/kv/k?timeout=1m", "Content-Length: 100000")
	await.Until(t, "the upload to wait", func() bool { return bodies.Stats().Waiting == 1 })
	began := time.Now()
	require.NoError(t, c.Close())
	await.Until(t, "the upload to end", func() bool { return bodies.Stats().Waiting == 0 })
	require.Less(t, time.Since(began), time.Minute/2)
}

func TestForwardedAddresses(t *testing.T) {
	trusted, err := parseProxies([]string{"10.0.0.0/8", "::1"})
	require.NoError(t, err)
	for _, c := range []struct{ from, header, want string }{
		{"10.0.0.1:5", "192.0.2.7", "192.0.2.7"},
		{"192.0.2.9:5", "192.0.2.7", "192.0.2.9"},
		{"10.0.0.1:5", "192.0.2.66, 192.0.2.7", "192.0.2.7"},
		{"10.0.0.1:5", "192.0.2.66\n192.0.2.7:80 , 10.1.1.1", "192.0.2.7"},
		{"10.0.0.1:5", "192.0.2.66, unknown", "10.0.0.1"},
		{"[::1]:5", "2001:db8::1", "2001:db8::1"},
		{"[::1]:5", "[2001:db8::1]", "2001:db8::1"},
		{"[::1]:5", "[2001:DB8:0::1]:80, [::1]", "2001:db8::1"},
		{"[::1]:5", "::ffff:192.0.2.7", "192.0.2.7"},
		{"[::ffff:10.0.0.1]:5", "10.2.2.2", "10.2.2.2"},
	} {
		lines := strings.Split(c.header, "\n")
		assert.Equal(t, c.want, core.ClientName("", trusted.clientAddress(c.from, lines)), "%+v", c)
		assert.Equal(t, c.from, trustedProxies(nil).clientAddress(c.from, lines), "no proxy is trusted")
	}
	_, err = parseProxies([]string{"proxy.example.org"})
	require.ErrorContains(t, err, "proxy.example.org")
}

// FuzzForwardedFor checks that nothing before the proxy's own entry counts.
func FuzzForwardedFor(f *testing.F) {
	f.Add("10.0.0.2, [::1]:80,")
	trusted, err := parseProxies([]string{"10.0.0.0/8"})
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, invented string) {
		require.Equal(t, "192.0.2.7", trusted.clientAddress("10.0.0.1:5", []string{invented + ", 192.0.2.7"}))
		require.NotEmpty(t, trusted.clientAddress("10.0.0.1:5", []string{invented}))
	})
}
