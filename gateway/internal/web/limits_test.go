package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/virtual"
	"github.com/kringdb/kring/proto/kverr"
)

func TestSlowBody(t *testing.T) {
	h := start(t, func(c *settings) { c.BodyGrace = 150 * time.Millisecond })
	for name, start := range map[string]string{
		"sized":   "Content-Length: 1000\r\n\r\nsome",
		"chunked": "Transfer-Encoding: chunked\r\n\r\n4\r\nsome\r\n",
	} {
		began := time.Now()
		a := h.raw(http.MethodPut, "PUT /v1/kv/slow HTTP/1.1\r\nHost: "+h.address+"\r\n"+start)
		require.Equal(t, 408, a.StatusCode, name)
		p := a.problem(t)
		require.Equal(t, "slow_body", p.Code)
		require.Equal(t, kverr.OutcomeNone, p.Outcome)
		require.True(t, a.Close)
		require.Less(t, time.Since(began), testTimeout/2, name)
	}
	require.Empty(t, h.twin.values)
	require.Zero(t, h.server.core.BodyMemory.Used())
}

// TestBodyDeadlineEndsWithBody delays a PUT in the cluster for longer than the deadline of its body. The PUT must still
// succeed.
func TestBodyDeadlineEndsWithBody(t *testing.T) {
	h := start(t, func(c *settings) { c.BodyGrace, c.BodyBytesPerSec = 50*time.Millisecond, 1<<20 })
	h.twin.before = func(ctx context.Context, _ string, _ []byte) error {
		timer := time.NewTimer(200 * time.Millisecond)
		defer timer.Stop()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
			return nil
		}
	}
	require.Equal(t, 201, h.do(http.MethodPut, keyPathPrefix+"k", []byte("v")).StatusCode)
}

func TestBodyCutShort(t *testing.T) {
	h := start(t)
	c := h.dial()
	defer c.Close()
	_, err := io.WriteString(c, "PUT /v1/kv/cut HTTP/1.1\r\nHost: "+h.address+"\r\nContent-Length: 1000\r\n\r\nsome")
	require.NoError(t, err)
	require.NoError(t, c.(interface{ CloseWrite() error }).CloseWrite())
	a := h.readAnswer(newReader(c), http.MethodPut)
	require.Equal(t, 400, a.StatusCode)
	require.Equal(t, "incomplete_body", a.problem(t).Code)
	require.Empty(t, h.twin.values)
}

func TestOversizedBody(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxValueBytes = 1000 })
	over := strings.Repeat("x", 1001)
	head := "PUT /v1/kv/big HTTP/1.1\r\nHost: " + h.address + "\r\n"
	for name, rest := range map[string]string{
		"sized":            fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(over), over),
		"sized, not sent":  "Content-Length: 99999999999\r\n\r\n",
		"expects continue": "Content-Length: 1001\r\nExpect: 100-continue\r\n\r\n",
		"chunked":          fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(over), over),
		"chunked, endless": fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\nfffffff\r\n%s", over),
	} {
		a := h.raw(http.MethodPut, head+rest)
		require.Equal(t, 413, a.StatusCode, name)
		require.Equal(t, "value_too_large", a.problem(t).Code)
	}
	require.Equal(t, 201, h.do(http.MethodPut, keyPathPrefix+"fits", []byte(over[1:])).StatusCode)
	require.Equal(t, 201, h.raw(http.MethodPut, fmt.Sprintf(
		"PUT /v1/kv/fits2 HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n",
		h.address, 1000, over[1:])).StatusCode)
	require.Len(t, h.twin.values, 2)
	require.Zero(t, h.server.core.BodyMemory.Used())
}

func TestBusy(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxInFlight = 1 })
	entered, leave := make(chan struct{}), make(chan struct{})
	h.twin.before = func(context.Context, string, []byte) error {
		entered <- struct{}{}
		<-leave
		return nil
	}
	done := make(chan *answer)
	go func() { done <- h.do(http.MethodGet, keyPathPrefix+"k", nil) }()
	<-entered
	a := h.do(http.MethodPut, keyPathPrefix+"k?timeout=10ms", []byte("v"))
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "1", a.Header.Get("Retry-After"))
	p := a.problem(t)
	require.Equal(t, "busy", p.Code)
	require.Equal(t, kverr.OutcomeNone, p.Outcome)
	require.Equal(t, 200, h.do(http.MethodGet, "/livez", nil).StatusCode, "probes are not refused")
	close(leave)
	require.Equal(t, 404, (<-done).StatusCode)
	require.Zero(t, h.server.core.RequestSlots.Used())
}

func TestBodiesAreBoundedTogether(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxValueBytes, c.MaxBodyBytes = 1<<20, 1_200_000 })
	c := h.dial()
	defer c.Close()
	_, err := fmt.Fprintf(c, "PUT /v1/kv/a HTTP/1.1\r\nHost: %s\r\nContent-Length: 1000000\r\n\r\n", h.address)
	require.NoError(t, err)
	await.Until(t, "a megabyte is held", func() bool { return h.server.core.BodyMemory.Used() == 1000000 })
	a := h.do(http.MethodPut, keyPathPrefix+"b?timeout=10ms", make([]byte, 300_000))
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "busy", a.problem(t).Code)
	require.Equal(t, 201, h.do(http.MethodPut, keyPathPrefix+"b", []byte("small")).StatusCode)
	_, err = c.Write(make([]byte, 1000000))
	require.NoError(t, err)
	require.Equal(t, 201, h.readAnswer(newReader(c), http.MethodPut).StatusCode)
	require.Zero(t, h.server.core.BodyMemory.Used())
}

func TestMaxConnections(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxConnections = 1 })
	first, second := h.dial(), h.dial()
	defer second.Close()
	request := "GET /livez HTTP/1.1\r\nHost: " + h.address + "\r\n\r\n"
	_, err := io.WriteString(first, request)
	require.NoError(t, err)
	require.Equal(t, 200, h.readAnswer(newReader(first), http.MethodGet).StatusCode)
	_, err = io.WriteString(second, request)
	require.NoError(t, err)
	require.NoError(t, second.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err = second.Read(make([]byte, 1))
	require.Error(t, err, "no place yet")
	require.NoError(t, second.SetReadDeadline(time.Now().Add(testTimeout)))
	require.NoError(t, first.Close())
	require.Equal(t, 200, h.readAnswer(newReader(second), http.MethodGet).StatusCode)
}

func TestSlowHeader(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		h := start(t, func(c *settings) { c.HeaderTimeout = 50 * time.Millisecond })
		spare, c := h.dial(), h.dial()
		defer spare.Close()
		defer c.Close()
		_, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHo")
		require.NoError(t, err)
		a := h.readAnswer(newReader(c), http.MethodGet)
		require.Equal(t, 408, a.StatusCode)
		require.Equal(t, "slow_header", a.problem(t).Code)

		_, err = io.WriteString(spare, "GET /livez HTTP/1.1\r\nHost: "+h.address+"\r\n\r\n")
		require.NoError(t, err)
		require.Equal(t, 200, h.readAnswer(newReader(spare), http.MethodGet).StatusCode, "a connection without a request is idle")
	})
}

func TestSilentConnectionEndsWithoutAnAnswer(t *testing.T) {
	silent := start(t, func(c *settings) { c.IdleTimeout = 50 * time.Millisecond }).dial()
	defer silent.Close()
	_, err := silent.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestTimeouts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		h := start(t)
		var left time.Duration
		h.twin.before = func(ctx context.Context, _ string, _ []byte) error {
			left = 0
			if deadline, ok := ctx.Deadline(); ok {
				left = time.Until(deadline)
			}
			return nil
		}
		for _, c := range []struct {
			query, header string
			want          time.Duration // 0: none; -1: 400
		}{
			{"", "", 0},
			{"?timeout=2s", "", 2 * time.Second},
			{"?timeout=250ms", "", 250 * time.Millisecond},
			{"?timeout=1.5", "", 1500 * time.Millisecond},
			{"", "Request-Timeout: 3", 3 * time.Second},
			{"?timeout=2s", "Request-Timeout: 3", 2 * time.Second},
			{"?timeout=1h", "", time.Minute},
			{"?timeout=99999999999999999999", "", time.Minute},
			{"?timeout=0", "", -1},
			{"?timeout=-1s", "", -1},
			{"?timeout=", "", -1},
			{"?timeout=soon", "", -1},
			{"?timeout=1.2.3", "", -1},
			{"?timeout=NaN", "", -1},
			{"", "Request-Timeout: x", -1},
			{"?timeout=1&timeout=2", "", -1},
		} {
			var headers []string
			if c.header != "" {
				headers = []string{c.header}
			}
			for _, method := range []string{http.MethodGet, http.MethodDelete} {
				a := h.do(method, keyPathPrefix+"k"+c.query, nil, headers...)
				if c.want < 0 {
					require.Equal(t, 400, a.StatusCode, "%+v", c)
					continue
				}
				require.NotEqual(t, 400, a.StatusCode, "%+v: %s", c, a.body)
				require.Equal(t, c.want, left, "%+v", c)
			}
		}
		require.Equal(t, 503, func() int {
			h.twin.before = func(ctx context.Context, _ string, _ []byte) error { <-ctx.Done(); return ctx.Err() }
			return h.do(http.MethodGet, keyPathPrefix+"k?timeout=20ms", nil).StatusCode
		}())
	})
}

// TestNotYet checks that the gateway refuses parameters, methods and paths that it does not support.
func TestNotYet(t *testing.T) {
	h := start(t)
	for _, c := range []struct{ method, target, header string }{
		{"GET", "k?consistency=stale", ""}, {"GET", "k?max_staleness=1s", ""},
		{"PUT", "k?ttll=30s", ""}, {"PUT", "k?a=%zz", ""}, {"DELETE", "k?ttl=1s", ""}, {"GET", "k?ttl=1s", ""},
	} {
		h.twin.values = nil
		headers := []string{}
		if c.header != "" {
			headers = append(headers, c.header)
		}
		a := h.do(c.method, keyPathPrefix+c.target, nil, headers...)
		require.Equal(t, 400, a.StatusCode, "%+v", c)
		require.Equal(t, "bad_request", a.problem(t).Code)
	}
	a := h.do(http.MethodTrace, keyPathPrefix+"k", nil)
	require.Equal(t, 405, a.StatusCode)
	require.Equal(t, "GET, HEAD, PUT, POST, PATCH, DELETE, OPTIONS", a.Header.Get("Allow"))
	require.Equal(t, "method_not_allowed", a.problem(t).Code)
	for _, target := range []string{"/v1/transactions", "/v1/watches"} {
		require.Equal(t, 404, h.do(http.MethodGet, target, nil).StatusCode, target)
		require.Equal(t, 404, h.do(http.MethodPost, target, nil).StatusCode, target)
	}
	require.Equal(t, 400, h.do(http.MethodGet, keyPathPrefix+"k?consistency=linearizable&x=1", nil).StatusCode)
	require.Equal(t, 404, h.do(http.MethodGet, keyPathPrefix+"k?consistency=linearizable", nil).StatusCode)
}

func TestHeadersWithManyFieldsAreCharged(t *testing.T) {
	h := start(t, func(s *settings) { s.MaxBodyBytes = s.MaxValueBytes })
	var fields []string
	for i := range 3000 {
		fields = append(fields, fmt.Sprintf("%x: ", i))
	}
	status := func(fields ...string) int { return h.do(http.MethodGet, "/v1/kv/k", nil, fields...).StatusCode }
	require.Equal(t, http.StatusNotFound, status(fields...))
	memory := h.server.core.BodyMemory
	await.Until(t, "the request has returned its memory", func() bool { return memory.Used() == 0 })

	memory.Add(memory.Limit())
	defer memory.Add(-memory.Limit())
	require.Equal(t, "busy", h.do(http.MethodGet, "/v1/kv/k", nil, fields[:300]...).problem(t).Code)
	require.Equal(t, http.StatusNotFound, status(append(fields[:200], "Cookie: "+strings.Repeat("c", 20<<10))...))
}
