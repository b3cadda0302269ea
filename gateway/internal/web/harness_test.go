package web

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds each wait. Only a failing test waits that long.
const testTimeout = 2 * time.Minute

type shared = core.Config

// settings configure a gateway that has only this frontend.
type settings struct {
	shared
	Config
	Listener net.Listener
}

func defaultSettings() settings {
	return settings{shared: core.DefaultConfig(), Config: DefaultConfig()}
}

func (s *settings) build() (*Server, error) {
	s.Address, s.Config.Secure = s.Listener.Addr(), s.shared.Secure
	s.Config.AdvertiseAddress = cmp.Or(s.Config.AdvertiseAddress, s.Address.String())
	s.shared.AdvertiseAddress = s.Config.AdvertiseAddress
	c, err := core.New(s.shared)
	if err != nil {
		return nil, err
	}
	return New(c, s.Config)
}

func (s *settings) run(ctx context.Context, srv *Server) error {
	return srv.core.Run(ctx, core.Port{Frontend: srv, Listener: s.Listener})
}

type harness struct {
	t       testing.TB
	twin    *twin
	control *fixedControl
	server  *Server
	address string
	stop    context.CancelFunc // stops the gateway before the test ends
}

// start runs a gateway with a simulated cluster on a real listener until the test ends.
func start(t testing.TB, change ...func(*settings)) *harness {
	t.Helper()
	listener, err := system.Listen("127.0.0.1:0")
	require.NoError(t, err)
	h := &harness{t: t, twin: newTwin(), control: newFixedControl(), address: listener.Addr().String()}
	config := defaultSettings()
	config.ID, config.Listener, config.Client = "g1", listener, h.twin
	config.Control = h.control
	config.ClusterName, config.JoinAddresses = "kring", func() []string { return []string{"127.0.0.1:7102"} }
	config.Logger = slog.New(slog.DiscardHandler)
	for _, c := range change {
		c(&config)
	}
	h.server, err = config.build()
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	h.stop = cancel
	ended := make(chan error, 1)
	go func() { ended <- config.run(ctx, h.server) }()
	t.Cleanup(func() {
		http.DefaultTransport.(*http.Transport).CloseIdleConnections()
		cancel()
		require.NoError(t, <-ended)
	})
	return h
}

type answer struct {
	*http.Response
	body []byte
}

func (a *answer) problem(t testing.TB) api.Problem {
	t.Helper()
	require.Equal(t, "application/problem+json", a.Header.Get("Content-Type"), "%s", a.body)
	var p api.Problem
	require.NoError(t, json.Unmarshal(a.body, &p))
	require.Equal(t, a.StatusCode, p.Status)
	require.Equal(t, problem.TypeURLPrefix+p.Code, p.Type)
	require.NotEmpty(t, p.Title)
	require.NotEmpty(t, p.Outcome)
	return p
}

// raw sends a request unchanged on its own connection, and reads one answer. An HTTP client would rewrite some
// requests.
func (h *harness) raw(method, request string) *answer {
	h.t.Helper()
	c := h.dial()
	defer c.Close()
	_, err := io.WriteString(c, request)
	require.NoError(h.t, err)
	return h.readAnswer(bufio.NewReader(c), method)
}

func (h *harness) dial() net.Conn {
	h.t.Helper()
	c, err := system.Dial(h.t.Context(), h.address)
	require.NoError(h.t, err)
	require.NoError(h.t, c.SetDeadline(time.Now().Add(testTimeout)))
	return c
}

func (h *harness) readAnswer(from *bufio.Reader, method string) *answer {
	h.t.Helper()
	response, err := http.ReadResponse(from, &http.Request{Method: method})
	require.NoError(h.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(h.t, err)
	return &answer{response, body}
}

// do sends a request with an unchanged target, "Name: value" header lines, and a body unless it is nil.
func (h *harness) do(method, target string, body []byte, headers ...string) *answer {
	h.t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, target, h.address)
	if body != nil {
		fmt.Fprintf(&b, "Content-Length: %d\r\n", len(body))
	}
	for _, line := range headers {
		b.WriteString(line + "\r\n")
	}
	b.WriteString("\r\n")
	b.Write(body)
	return h.raw(method, b.String())
}

// escape percent-encodes every byte.
func escape(key string) string {
	var b strings.Builder
	for i := range len(key) {
		fmt.Fprintf(&b, "%%%02x", key[i])
	}
	return b.String()
}

func newReader(c net.Conn) *bufio.Reader { return bufio.NewReader(c) }

func clientAttributes(contentType string) client.Attributes {
	return client.Attributes{ContentType: contentType}
}

func (h *harness) json(target string, into any) *answer {
	h.t.Helper()
	a := h.do(http.MethodGet, target, nil)
	require.Equal(h.t, 200, a.StatusCode, "%s: %s", target, a.body)
	require.Equal(h.t, "application/json", a.Header.Get("Content-Type"))
	require.NoError(h.t, json.Unmarshal(a.body, into))
	return a
}

func (h *harness) post(target, body string, headers ...string) *answer {
	h.t.Helper()
	return h.do(http.MethodPost, target, []byte(body), headers...)
}

// watchCluster opens the stream that the dashboard reads, and returns it behind its first block.
func (h *harness) watchCluster(headers ...string) *bufio.Reader {
	h.t.Helper()
	response, err := http.ReadResponse(newReader(h.send("GET /v1/cluster/watch", headers...)), nil)
	require.NoError(h.t, err)
	const first = "retry: 1000\n\n"
	text, err := io.ReadAll(io.LimitReader(response.Body, int64(len(first))))
	require.NoError(h.t, err)
	require.Equal(h.t, first, string(text))
	return bufio.NewReader(response.Body)
}
