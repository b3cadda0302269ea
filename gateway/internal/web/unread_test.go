package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// stalledBody ends a request's header and announces a body that never arrives. In some of stalledBodies, a part of the
// body arrives.
const stalledBody = "Content-Length: 10\r\n\r\n"

var stalledBodies = []string{
	stalledBody, "Content-Length: 10\r\n\r\nhalf", "Content-Length: 10\r\nExpect: 100-continue\r\n\r\n",
	"Transfer-Encoding: chunked\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", "Content-Length: 999999\r\n\r\n",
}

// stall sends a request whose body never arrives completely, and reads the answer. The connection stays open.
func (h *harness) stall(line, headers, body string) (*answer, net.Conn) {
	h.t.Helper()
	c := h.dial()
	_, err := io.WriteString(c, line+" HTTP/1.1\r\nHost: "+h.address+"\r\n"+headers+body)
	require.NoError(h.t, err)
	return h.readAnswer(newReader(c), strings.Fields(line)[0]), c
}

// TestStalledBodiesAreCut sends requests with stalled bodies that the gateway does not read. Only one request and one
// connection are allowed at a time, so the gateway must end both each time.
func TestStalledBodiesAreCut(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxInFlight, c.MaxConnections, c.BodyGrace = 1, 1, 20*time.Millisecond })
	h.twin.put("large", string(make([]byte, 100_000)), client.Attributes{}) // more than the buffers of net/http hold
	h.twin.put("small", "v", client.Attributes{})
	h.twin.before = func(_ context.Context, _ string, key []byte) error {
		if string(key) == "panic" {
			panic("defect")
		}
		return nil
	}
	check := func(line, headers, body string, status int) {
		name := fmt.Sprintf("%s %q", line, headers+body)
		began := time.Now()
		a, c := h.stall(line, headers, body)
		defer c.Close()
		require.Equal(t, status, a.StatusCode, "%s: %s", name, a.body)
		require.True(t, a.Close, name)
		_, err := c.Read(make([]byte, 1))
		require.Error(t, err, name) // the connection has ended, with or without a reset
		require.Less(t, time.Since(began), testTimeout/2, name)
	}
	for _, c := range []struct {
		line, headers string
		status        int
	}{
		{"GET /v1/kv/small", "", 200},
		{"GET /v1/kv/large", "Range: bytes=0-9\r\n", 206},
		{"GET /v1/kv/large", "Range: bytes=0-9,20-29\r\n", 206},
		{"GET /v1/kv/none", "", 404},
		{"GET /v1/kv/small", "If-None-Match: \"2\"\r\n", 304},
		{"GET /v1/kv/panic", "", 500},
		{"HEAD /v1/kv/small", "", 200},
		{"DELETE /v1/kv/small", "", 400},
		{"PUT /v1/kv/k?ttl=soon", "", 400},
		{"PUT /v1/kv/k", "Idempotency-Key:\r\n", 400},
		{"POST /v1/kv/k?incr=1", "", 400},
		{"PUT /v1/kv/k", "Sec-Fetch-Site: cross-site\r\n", 403},
		{"PUT http://other.example/v1/kv/k", "", 421},
		{"TRACE /v1/kv/k", "", 405},
		{"OPTIONS /v1/kv/k", "", 204},
		{"GET /v1/cluster", "", 200},
		{"GET /livez", "", 200},
		{"GET /metrics", "", 200},
	} {
		check(c.line, c.headers, stalledBody, c.status)
	}
	for _, body := range stalledBodies {
		check("GET /v1/kv/large", "", body, 200)
		check("PUT /v1/kv/k", "If-Match: 17\r\n", body, 400)
	}
	require.Len(t, h.twin.values, 2)
	require.Equal(t, 200, h.do(http.MethodGet, keyPathPrefix+"small", nil).StatusCode)
	require.Zero(t, h.server.core.RequestSlots.Used())
}

// TestAnswersDoNotWaitForBodies checks that the gateway answers long before the deadline of a stalled body. After that,
// the request is no longer in flight.
func TestAnswersDoNotWaitForBodies(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxInFlight, c.MaxBodyBytes, c.BodyGrace = 1, c.MaxValueBytes, time.Hour })
	h.twin.put("large", string(make([]byte, 100_000)), client.Attributes{})
	check := func(line, headers, body string, status int) {
		a, c := h.stall(line, headers, body)
		defer c.Close()
		require.Equal(t, status, a.StatusCode, "%s: %s", line, a.body)
		await.Until(t, line, func() bool { return h.server.core.RequestSlots.Used() == 0 })
	}
	for _, body := range stalledBodies {
		check("GET /v1/kv/large", "", body, 200)
		check("PUT /v1/kv/k", "If-Match: 17\r\n", body, 400)
	}
	h.server.core.BodyMemory.Add(h.server.core.Limits.MaxBodyBytes)
	check("PUT /v1/kv/k?timeout=10ms", "", "Content-Length: 10000\r\n\r\nhalf", 503)
	check("PUT /v1/kv/k?timeout=10ms", "", "Transfer-Encoding: chunked\r\n\r\n2000\r\n"+string(make([]byte, core.SmallValueBytes)), 503)
	h.server.core.BodyMemory.Add(-h.server.core.Limits.MaxBodyBytes)

	h.server.core.RequestSlots.Add(1)
	a, c := h.stall("PUT /v1/kv/k?timeout=10ms", "", stalledBody)
	defer c.Close()
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "busy", a.problem(t).Code)
	h.server.core.RequestSlots.Add(-1)
}

// TestBodiesThatAreReadKeepTheConnection checks that the connection stays open if no part of a body is left unread.
func TestBodiesThatAreReadKeepTheConnection(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxConnections = 1 })
	c := h.dial()
	defer c.Close()
	in := newReader(c)
	for i, request := range []string{
		"PUT /v1/kv/k HTTP/1.1\r\nContent-Length: 5\r\nHost: %s\r\n\r\nvalue",
		"PUT /v1/kv/k HTTP/1.1\r\nContent-Length: 5\r\nIf-None-Match: *\r\nHost: %s\r\n\r\nvalue",
		"PUT /v1/kv/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\nHost: %s\r\n\r\n5\r\nvalue\r\n0\r\n\r\n",
		"PUT /v1/kv/k HTTP/1.1\r\nContent-Length: 0\r\nHost: %s\r\n\r\n",
		"PUT /v1/kv/k HTTP/1.1\r\nIf-Match: 17\r\nContent-Length: 0\r\nHost: %s\r\n\r\n",
		"DELETE /v1/kv/k HTTP/1.1\r\nContent-Length: 0\r\nHost: %s\r\n\r\n",
	} {
		_, err := fmt.Fprintf(c, request, h.address)
		require.NoError(t, err)
		a := h.readAnswer(in, http.MethodPut)
		require.Equal(t, []int{201, 412, 204, 204, 400, 204}[i], a.StatusCode, "%s%s", request, a.body)
		require.False(t, a.Close, request)
	}
}

// TestValuesBeingSentAreBounded has a client that stalls in the middle of a large value.
func TestValuesBeingSentAreBounded(t *testing.T) {
	const size = 16 << 20 // more than the kernel buffers for a client that stalls
	h := start(t, func(c *settings) { c.MaxAnswerBytes = size/14*8 + 64 })
	h.twin.put("large", string(make([]byte, size)), client.Attributes{})
	h.twin.put("other", string(make([]byte, core.SmallValueBytes+1)), client.Attributes{ContentType: "text/x", ContentEncoding: "gzip"})
	h.twin.put("small", string(make([]byte, core.SmallValueBytes)), client.Attributes{})
	c := h.dial()
	defer c.Close()
	_, err := fmt.Fprintf(c, "GET /v1/kv/large HTTP/1.1\r\nHost: %s\r\n\r\n", h.address)
	require.NoError(t, err)
	await.Until(t, "the value takes its client's share", func() bool { return h.server.core.AnswerMemory.Used() == size })

	a := h.do(http.MethodGet, keyPathPrefix+"other?timeout=200ms", nil)
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "busy", a.problem(t).Code)
	require.Equal(t, "1", a.Header.Get("Retry-After"))
	require.Empty(t, a.Header.Get("Content-Encoding"))
	require.Equal(t, 200, h.do(http.MethodHead, keyPathPrefix+"other", nil).StatusCode)
	require.Equal(t, 200, h.do(http.MethodGet, keyPathPrefix+"small", nil).StatusCode)

	queuedAnswer := make(chan *answer)
	go func() { queuedAnswer <- h.do(http.MethodGet, keyPathPrefix+"other", nil) }()
	await.Until(t, "a read to wait", func() bool { return h.server.core.AnswerMemory.Stats().Waiting == 1 })
	got := h.readAnswer(newReader(c), http.MethodGet)
	require.Len(t, got.body, size)
	require.Len(t, (<-queuedAnswer).body, core.SmallValueBytes+1)
	free := func() bool { return h.server.core.AnswerMemory.Used() == 0 }
	await.Until(t, "nothing is held", free)
	require.Equal(t, 200, h.do(http.MethodGet, keyPathPrefix+"other", nil).StatusCode)
	require.Equal(t, 206, h.do(http.MethodGet, keyPathPrefix+"other", nil, "Range: bytes=0-1").StatusCode)
	await.Until(t, "nothing is held", free)
}
