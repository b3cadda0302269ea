package admin

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/system"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds each wait. Only a failing test waits that long.
const testTimeout = 2 * time.Minute

type shared = core.Config

type settings struct {
	shared
	Config
}

type harness struct {
	t       testing.TB
	twin    *twin
	control *twinControl
	server  *Admin
	routes  exchange.Routes
	address string
}

// start serves only the routes of this package, with a simulated cluster, until the test ends.
func start(t testing.TB, change ...func(*settings)) *harness {
	t.Helper()
	listener, err := system.Listen("127.0.0.1:0")
	require.NoError(t, err)
	h := &harness{t: t, twin: newTwin(), control: newTwinControl(), address: listener.Addr().String()}
	s := settings{core.DefaultConfig(), DefaultConfig()}
	s.ID, s.Client, s.Control, s.Logger = "g1", h.twin, h.control, slog.New(slog.DiscardHandler)
	s.ClusterName, s.JoinAddresses = "kring", func() []string { return []string{"127.0.0.1:7102"} }
	for _, c := range change {
		c(&s)
	}
	c, err := core.New(s.shared)
	require.NoError(t, err)
	pool, err := exchange.NewPool(c, func(*exchange.Exchange, bool) {})
	require.NoError(t, err)
	mux := chi.NewRouter()
	h.routes = exchange.Routes{Mux: mux}
	h.server = New(c, s.Config, h.routes)
	frontend := httpconn.New(c, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := pool.Begin(w, r)
		defer x.Finish()
		mux.ServeHTTP(x, r)
	}), httpconn.Config{HeaderTimeout: testTimeout, IdleTimeout: testTimeout, WriteTimeout: s.MaxTimeout})
	ended := make(chan error, 1)
	go func() { ended <- c.Run(t.Context(), core.Port{Frontend: frontend, Listener: listener}) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	return h
}

type answer struct {
	*http.Response
	body []byte
}

func (a *answer) problem(t testing.TB) (p api.Problem) {
	t.Helper()
	require.NoError(t, json.Unmarshal(a.body, &p), "%s", a.body)
	require.Equal(t, a.StatusCode, p.Status)
	return p
}

// send sends a request with "Name: value" header lines on its own connection, and reads the header of the answer.
func (h *harness) send(method, target string, body []byte, headers ...string) (*http.Response, net.Conn) {
	h.t.Helper()
	c, err := system.Dial(h.t.Context(), h.address)
	require.NoError(h.t, err)
	require.NoError(h.t, c.SetDeadline(time.Now().Add(testTimeout)))
	_, err = fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n%s\r\n%s", method, target, len(body),
		strings.Join(append(headers, ""), "\r\n"), body)
	require.NoError(h.t, err)
	response, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: method})
	require.NoError(h.t, err)
	return response, c
}

func (h *harness) do(method, target string, body []byte, headers ...string) *answer {
	h.t.Helper()
	response, c := h.send(method, target, body, headers...)
	defer c.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(h.t, err)
	return &answer{response, body}
}
