package rest

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

func clientOf(t *testing.T, addresses ...string) *Client {
	t.Helper()
	c, err := New(addresses)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// closedAddress returns an address at which no server listens.
func closedAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return l.Addr().String()
}

func TestTriesTheNextGateway(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		require.NotEmpty(t, r.Header.Get("Request-Timeout"))
		w.Header().Set("ETag", `"7"`)
		w.WriteHeader(http.StatusCreated)
	}))
	defer s.Close()
	c := clientOf(t, closedAddress(t), s.URL)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	answer, err := c.Put(ctx, []byte("k"), nil, PutOptions{})
	require.NoError(t, err)
	require.Equal(t, "7", answer.Version)
	require.True(t, answer.Created)
}

// ready adds the /readyz of a gateway that is ready to a handler.
func ready(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			h(w, r)
		}
	}
}

// hangUp returns a handler that counts requests and closes their connections without an answer.
func hangUp(calls *atomic.Int64) http.HandlerFunc {
	return ready(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		connection, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			connection.Close()
		}
	})
}

func TestAMutationIsNeverSentTwice(t *testing.T) {
	var first, second atomic.Int64
	one, two := httptest.NewServer(hangUp(&first)), httptest.NewServer(hangUp(&second))
	defer one.Close()
	defer two.Close()
	c := clientOf(t, one.URL, two.URL)
	_, err := c.Put(t.Context(), []byte("k"), []byte("v"), PutOptions{})
	require.ErrorIs(t, err, ErrOutcomeUnknown)
	require.Equal(t, exit.OutcomeUnknown, ExitCode(err))
	require.EqualValues(t, 1, first.Load())
	require.Zero(t, second.Load())

	_, err = c.Get(t.Context(), []byte("k"))
	require.ErrorIs(t, err, ErrUnreachable)
	require.Equal(t, exit.Failed, ExitCode(err))
	require.Positive(t, second.Load(), "a read may be repeated elsewhere")
}

func TestExitCodes(t *testing.T) {
	for _, test := range []struct {
		status int
		body   string
		code   int
	}{
		{404, `{"code":"not_found","outcome":"none"}`, exit.NotFound},
		{412, `{"code":"precondition_failed","outcome":"none"}`, exit.PreconditionFailed},
		{503, `{"code":"unavailable","outcome":"none"}`, exit.Failed},
		{504, `{"code":"outcome_unknown","outcome":"unknown"}`, exit.OutcomeUnknown},
		{404, `<html>another server</html>`, exit.Failed},
		{404, `{"code":"no_route","outcome":"none"}`, exit.Failed},
		{412, ``, exit.Failed},
		{502, `<html>a proxy</html>`, exit.OutcomeUnknown},
		{301, ``, exit.Failed},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(test.status)
			_, err := io.WriteString(w, test.body)
			require.NoError(t, err)
		}))
		_, err := clientOf(t, s.URL).Put(t.Context(), []byte("k"), nil, PutOptions{})
		require.Error(t, err)
		require.Equal(t, test.code, ExitCode(err), "%d", test.status)
		s.Close()
	}
	require.Equal(t, exit.OK, ExitCode(nil))
}

func TestWaitTellsWhatIsMissing(t *testing.T) {
	c := clientOf(t, closedAddress(t))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	err := c.Wait(ctx, func(context.Context) (bool, string, error) { return false, "two nodes", nil })
	require.ErrorContains(t, err, "not in time: two nodes")
	calls := 0
	require.NoError(t, c.Wait(t.Context(), func(context.Context) (bool, string, error) {
		calls++
		return calls == 2, "", errorIf(calls == 1)
	}))
}

func errorIf(yes bool) error {
	if yes {
		return errors.New("not yet")
	}
	return nil
}

func TestAddresses(t *testing.T) {
	for _, bad := range []string{"", "ftp://x", "http://"} {
		_, err := New([]string{bad})
		require.Error(t, err, "%q", bad)
	}
	for given, want := range map[string][]string{
		"127.0.0.1:9":  {"http://127.0.0.1:9"},
		"http://x:1/":  {"http://x:1"},
		"localhost":    {"http://localhost:8080"},
		"127.0.0.1":    {"http://127.0.0.1:8080"},
		"::1":          {"http://[::1]:8080"},
		"[::1]":        {"http://[::1]:8080"},
		"[::1]:9":      {"http://[::1]:9"},
		"db.example":   {"http://db.example:8080", "http://db.example"}, // port 80 is for a proxy in front of gateways
		"http://x":     {"http://x"},
		"https://x/a/": {"https://x/a"},
	} {
		var got []string
		for _, base := range clientOf(t, given).baseURLs {
			got = append(got, base.String())
		}
		require.Equal(t, want, got, given)
	}
	urls, err := URLs([]string{"localhost", "", "db.example:9"})
	require.NoError(t, err)
	require.Equal(t, []string{"http://localhost:8080", "http://db.example:9"}, urls)
}

// TestTimeoutsAreCalledSo checks that an error names a timeout even if there was no connection.
func TestTimeoutsAreCalledSo(t *testing.T) {
	c := clientOf(t, "127.0.0.1:1") // never dialled: the test replaces DialContext
	c.http.Transport.(*http.Transport).DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := c.Put(ctx, []byte("k"), nil, PutOptions{})
	require.ErrorIs(t, err, ErrUnreachable, "nothing was sent")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "timeout: no connection to a gateway within")
	require.NotContains(t, err.Error(), "could be reached")

	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	_, err = c.Get(interrupted, []byte("k"))
	require.ErrorContains(t, err, "interrupted")
	_, err = clientOf(t, closedAddress(t)).Get(t.Context(), []byte("k"))
	require.ErrorContains(t, err, "no gateway could be reached")
}

func TestSummary(t *testing.T) {
	n := 3
	c := api.Cluster{CoordinatorsReachable: true, Formed: true, Health: "partial", Nodes: api.Count{Total: 3, Up: 2}, Coordinators: &api.Count{Total: 1, Up: 1}}
	c.Partitions.Leaderless = &n
	require.Equal(t, "partial: 3 partitions leaderless, 1 of 3 nodes down", c.Summary())
	require.Equal(t, "forming, waiting for x", (&api.Cluster{CoordinatorsReachable: true, WaitingFor: "x"}).Summary())
	require.Equal(t, "unknown: no leading coordinator answers; waiting for a leader",
		(&api.Cluster{CoordinatorsReachable: true, Formed: true, Health: "unknown", WaitingFor: "a leader"}).Summary())
	require.Equal(t, "no coordinator answers: x", (&api.Cluster{CoordinatorsError: "x"}).Summary())
}

// TestAnIdempotentMutationIsTriedAtTheNextGateway checks that a mutation with an idempotency key is sent again.
// Gateways recognize the repeat by its key.
func TestAnIdempotentMutationIsTriedAtTheNextGateway(t *testing.T) {
	var first atomic.Int64
	one := httptest.NewServer(hangUp(&first))
	defer one.Close()
	two := httptest.NewServer(ready(func(w http.ResponseWriter, r *http.Request) {
		require.Equal(t, "k1", r.Header.Get("Idempotency-Key"))
		require.Equal(t, "incr=-3", r.URL.RawQuery)
		w.Header().Set("Idempotency-Replayed", "true")
		_, err := io.WriteString(w, "39")
		require.NoError(t, err)
	}))
	defer two.Close()
	number, answer, err := clientOf(t, one.URL, two.URL).Incr(t.Context(), []byte("k"), -3, 0, Mutation{IdempotencyKey: "k1"})
	require.NoError(t, err)
	require.EqualValues(t, 39, number)
	require.True(t, answer.Replayed)
	require.Positive(t, first.Load())

	_, _, err = clientOf(t, one.URL).Incr(t.Context(), []byte("k"), -3, 0, Mutation{IdempotencyKey: "k1"})
	require.ErrorIs(t, err, ErrOutcomeUnknown, "no gateway was left to answer")
	_, _, err = clientOf(t, closedAddress(t)).Incr(t.Context(), []byte("k"), -3, 0, Mutation{IdempotencyKey: "k1"})
	require.ErrorIs(t, err, ErrUnreachable, "nothing was sent")
}

func TestOfAReadNothingIsUnknown(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var asked string
		l, err := system.Listen("127.0.0.1:0")
		require.NoError(t, err)
		s := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked = r.Header.Get("Request-Timeout")
			w.WriteHeader(http.StatusBadGateway)
		})}}
		s.Start()
		defer s.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = clientOf(t, s.URL).Get(ctx, []byte("k"))
		require.ErrorContains(t, err, "a proxy answered 502")
		require.Equal(t, exit.Failed, ExitCode(err))
		long, err := strconv.ParseFloat(asked, 64)
		require.NoError(t, err)
		require.Greater(t, long, 0.7)

		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err = clientOf(t, s.URL).Get(short, []byte("k"))
		require.Error(t, err)
		seconds, err := strconv.ParseFloat(asked, 64)
		require.NoError(t, err)
		require.Greater(t, seconds, 0.02, "short as the time is, the gateway gets most of it")
	})
}

func TestErrorsOfAProxyNameTheirCause(t *testing.T) {
	for status, want := range map[int]struct {
		text      string
		retryable bool
	}{
		http.StatusRequestEntityTooLarge: {"a proxy answered 413 Request Entity Too Large: it limits the size", false},
		http.StatusBadGateway:            {"its gateway is unreachable", true},
		http.StatusServiceUnavailable:    {"it can reach no gateway", true},
		http.StatusGatewayTimeout:        {"the proxy's time limit", true},
		http.StatusNotFound:              {"is it a Kring gateway?", false},
	} {
		answer := httptest.NewRecorder()
		answer.Header().Set("Content-Type", "text/html")
		answer.WriteHeader(status)
		p := problemOf(answer.Result())
		require.ErrorContains(t, p, want.text)
		require.Equal(t, want.retryable, p.Retryable, status)
	}
}
