package httpconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const get = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"

// plain is a plain http.Server with one client. It records what net/http does with the connection.
type plain struct {
	t      *testing.T
	client *net.TCPConn

	mu     sync.Mutex
	served net.Conn // the server's end
	events []string
	seen   int // events that until has returned
}

type recordingListener struct {
	net.Listener
	*plain
}

func (l recordingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return recordingConn{c, l.plain}, err
}

type recordingConn struct {
	net.Conn
	*plain
}

func (c recordingConn) Read(p []byte) (int, error) {
	c.note("read %d.", len(p))
	n, err := c.Conn.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.note("timeout")
	}
	return n, err
}

func (c recordingConn) Write(p []byte) (int, error) {
	c.note("write %s", p)
	return c.Conn.Write(p)
}

func (c recordingConn) SetReadDeadline(at time.Time) error {
	if at.IsZero() {
		c.note("no deadline")
	} else {
		c.note("deadline")
	}
	return c.Conn.SetReadDeadline(at)
}

// startPlain starts a server with a handler, which may be nil, and sends it the first bytes.
func startPlain(t *testing.T, first string, handler http.HandlerFunc) *plain {
	p := &plain{t: t}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.note("handler")
		if handler != nil {
			handler(w, r)
		}
	}))
	server.Listener = recordingListener{server.Listener, p}
	server.Config.ReadHeaderTimeout, server.Config.MaxHeaderBytes = time.Hour, 2*requestBufferBytes
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) { p.note("state %s", state) }
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.served = c
		return ctx
	}
	server.Start()
	t.Cleanup(server.Close)
	c, err := net.Dial("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	p.client = c.(*net.TCPConn)
	p.send(first)
	return p
}

func (p *plain) note(format string, values ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.events = append(p.events, fmt.Sprintf(format, values...))
}

func (p *plain) send(text string) {
	_, err := io.WriteString(p.client, text)
	require.NoError(p.t, err)
}

// until waits for the next event with a prefix. It returns that event, and the events before it that are not yet seen.
func (p *plain) until(prefix string) (event string, before []string) {
	p.t.Helper()
	await.Until(p.t, prefix, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		unseen := p.events[p.seen:]
		i := slices.IndexFunc(unseen, func(e string) bool { return strings.HasPrefix(e, prefix) })
		if i >= 0 {
			event, before, p.seen = unseen[i], slices.Clone(unseen[:i]), p.seen+i+1
		}
		return i >= 0
	})
	return event, before
}

// only returns the events with a prefix.
func only(events []string, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(events), func(e string) bool { return !strings.HasPrefix(e, prefix) })
}

// TestAssumptions proves the list in the package comment.
func TestAssumptions(t *testing.T) {
	assumptions := map[string]func(*testing.T){
		"Buffer": assumeBuffer, "Framing": assumeFraming, "HeaderDeadline": assumeHeaderDeadline, "Refusals": assumeRefusals,
		"SlowHeader": assumeSlowHeader, "BackgroundRead": assumeBackgroundRead, "EndOfData": assumeEndOfData, "Writes": assumeWrites,
		"States": assumeStates, "Hijack": assumeHijack, "UnreadBody": assumeUnreadBody,
	}
	doc, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	listed := regexp.MustCompile(`(?m)^//   - (\w+) `).FindAllStringSubmatch(string(doc), -1)
	require.Len(t, listed, len(assumptions))
	for _, match := range listed {
		require.Contains(t, assumptions, match[1])
		t.Run(match[1], assumptions[match[1]])
	}
}

func assumeBuffer(t *testing.T) {
	p := startPlain(t, get, nil)
	whole := fmt.Sprintf("read %d.", requestBufferBytes)
	first, _ := p.until("read")
	require.Equal(t, whole, first)
	p.until("state idle")
	second, _ := p.until("read")
	require.Equal(t, whole, second)
	p.send(get + "GET /")
	p.until("state idle")
	third, _ := p.until("read")
	require.Equal(t, fmt.Sprintf("read %d.", requestBufferBytes-len("GET /")), third)
}

func assumeFraming(t *testing.T) {
	const request = "PUT /k HTTP/1.1\r\nHost: h\r\ncontent-length: 3\r\nConnection: keep-alive\r\n\r\nabc"
	h, ok := parsePlainHead([]byte(request+get), "/")
	require.True(t, ok)
	require.Len(t, request, h.headerBytes+h.BodyBytes)
	bodies := make(chan string, 2)
	startPlain(t, request+get, func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		bodies <- r.Method + " " + string(body)
	})
	require.Equal(t, []string{"PUT abc", "GET "}, []string{<-bodies, <-bodies})
}

func assumeHeaderDeadline(t *testing.T) {
	p := startPlain(t, "", nil)
	_, before := p.until("read")
	require.Contains(t, before, "deadline")
	p.send("GET / HT")
	_, before = p.until("read")
	require.Empty(t, before)
}

// refusalOf returns the status and the text of the only Write, after which the connection has ended.
func (p *plain) refusalOf() (status, text string) {
	_, events := p.until("state closed")
	require.NotContains(p.t, events, "handler")
	writes := only(events, "write")
	require.Len(p.t, writes, 1)
	answer, ok := strings.CutPrefix(writes[0], "write "+refusalStart)
	require.True(p.t, ok, answer)
	line, text, ok := strings.Cut(answer, refusalHeaders)
	require.True(p.t, ok, answer)
	return firstWord(line), text
}

func assumeRefusals(t *testing.T) {
	for _, c := range []struct{ request, status, text string }{
		{"GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n", "400", "400 Bad Request"},
		{"GET / HTTP/1.1\r\n\r\n", "400", "400 Bad Request: missing required Host header"},
		{"GET /" + strings.Repeat("a", 4*requestBufferBytes), "431", "431 Request Header Fields Too Large"},
		{"PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: zip\r\n\r\n", "501", "Unsupported transfer encoding"},
	} {
		status, text := startPlain(t, c.request, nil).refusalOf()
		require.Equal(t, []string{c.status, c.text}, []string{status, text})
	}
}

func assumeSlowHeader(t *testing.T) {
	p := startPlain(t, "GET / HTTP/1.1\r\nHo", nil)
	p.until(fmt.Sprintf("read %d.", requestBufferBytes-len("Ho")))
	require.NoError(t, p.served.SetReadDeadline(time.Now()))
	status, _ := p.refusalOf()
	require.Equal(t, "400", status)
}

func assumeBackgroundRead(t *testing.T) {
	answer, release := context.WithCancel(t.Context())
	defer release()
	p := startPlain(t, get, func(http.ResponseWriter, *http.Request) { <-answer.Done() })
	p.until("read 1.")
	release()
	_, before := p.until("state idle")
	require.Subset(t, before, []string{"deadline", "timeout"})
	require.Empty(t, only(before, "read"))
}

func assumeEndOfData(t *testing.T) {
	p := startPlain(t, get, func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	})
	p.until("read 1.")
	require.NoError(t, p.client.CloseWrite())
	p.until("write")
}

func assumeWrites(t *testing.T) {
	const put = "PUT / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\nv"
	p := startPlain(t, put+get+"GET / HTTP/1.0\r\n\r\n", func(w http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(w, r.Body)
		assert.NoError(t, err)
	})
	_, events := p.until("state closed")
	writes := only(events, "write")
	require.Len(t, only(writes, "write "+statusLinePrefix), 4)
	require.Len(t, writes, 4)
	require.Equal(t, "write "+refusalStart+"100 Continue\r\n\r\n", writes[0])
}

func assumeStates(t *testing.T) {
	p := startPlain(t, "", func(w http.ResponseWriter, _ *http.Request) {
		_, err := w.Write(make([]byte, 3*requestBufferBytes+1))
		assert.NoError(t, err)
	})
	_, before := p.until("read")
	require.Equal(t, []string{"state new"}, only(before, "state"))
	p.send(get)
	_, before = p.until("state idle")
	require.Equal(t, []string{"state active"}, only(before, "state"))
	require.NotEmpty(t, only(before, "write"))
	require.NoError(t, p.client.CloseWrite())
	_, before = p.until("state closed")
	require.Empty(t, only(before, "write"))
	require.Empty(t, only(before, "state"))
}

func assumeHijack(t *testing.T) {
	for version, chunks := range map[string]bool{"1.1": true, "1.0": false} {
		taken := make(chan net.Conn, 1)
		p := startPlain(t, "GET / HTTP/"+version+"\r\nHost: h\r\n\r\n", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close")
			c, chunked := Hijack(w, r)
			assert.Equal(t, chunks, chunked)
			taken <- c
		})
		c := <-taken
		require.NotNil(t, c)
		_, events := p.until("state hijacked")
		header := strings.TrimPrefix(strings.Join(only(events, "write"), ""), "write ")
		require.Equal(t, chunks, strings.Contains(header, "Transfer-Encoding: chunked\r\n"))
		require.True(t, strings.HasSuffix(header, "\r\n\r\n"), header)
		require.NoError(t, c.Close())
		sent, err := io.ReadAll(p.client)
		require.NoError(t, err)
		require.Equal(t, header, string(sent))
	}
}

func assumeUnreadBody(t *testing.T) {
	const put = "PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\n"
	p := startPlain(t, put, nil)
	p.until("no deadline")
	_, before := p.until("read")
	require.Equal(t, []string{"state active", "handler"}, before)
	p.send("body")
	p.until("write")

	rest := make(chan string, 1)
	p = startPlain(t, put, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		assert.NoError(t, http.NewResponseController(w).Flush())
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		rest <- string(body)
	})
	p.until("write")
	p.send("body")
	require.Equal(t, "body", <-rest)
}
