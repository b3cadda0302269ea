package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/internal/testkit/virtual"
	"github.com/kringdb/kring/proto/kverr"
)

func TestParseSeed(t *testing.T) {
	for given, want := range map[string]string{
		"":                        "",
		"  ":                      "",
		"10.0.0.1:7100":           "10.0.0.1:7100",
		" 10.0.0.1:7100\n":        "10.0.0.1:7100",
		"10.0.0.1":                "10.0.0.1:7100",
		"c1.example.com:7000":     "c1.example.com:7000",
		"kring-coordinator":       "kring-coordinator:7100",
		"[::1]:7000":              "[::1]:7000",
		"[::1]":                   "[::1]:7100",
		"::1":                     "[::1]:7100",
		"dns:///c1.example.com:7": "dns:///c1.example.com:7",
		"unix:/run/kring.sock":    "unix:/run/kring.sock",
		"http://gw.example.com":   "http://gw.example.com",
		"https://[::1]:8443/kv/":  "https://[::1]:8443/kv/",
	} {
		got, err := parseSeed(given)
		if assert.NoError(t, err, given) {
			address := got.address
			if got.gateway != nil {
				address = got.gateway.String()
			}
			assert.Equal(t, want, address, "%q", given)
		}
	}
	for _, malformed := range []string{
		"10.0.0.1:", "10.0.0.1:grpc", "10.0.0.1:0", "10.0.0.1:70000", "a:b:c", "c1:7100,c2:7100", "c1 c2", "http://", "http://a b",
		"ftp://c1:7100", "user@c1:7100", "c1:7100/path",
	} {
		_, err := parseSeed(malformed)
		assert.ErrorContains(t, err, fmt.Sprintf("%q", redact.InvalidAddress(malformed)))
	}
}

func TestMalformedSeedFailsAtOnce(t *testing.T) {
	_, err := Open(t.Context(), Config{Seeds: StaticSeeds("127.0.0.1:7100", "127.0.0.1:port")})
	require.ErrorContains(t, err, `"127.0.0.1:port"`)
	_, err = NewCoordinators(CoordinatorsConfig{Seeds: StaticSeeds("127.0.0.1:port")})
	require.ErrorContains(t, err, `"127.0.0.1:port"`)
}

// fakeGateway names coordinators as a gateway does.
type fakeGateway struct {
	url   string
	names atomic.Pointer[[]string]
	asked atomic.Int64
}

func startGateway(t *testing.T, coordinators ...string) *fakeGateway {
	t.Helper()
	g := &fakeGateway{}
	g.names.Store(&coordinators)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/prefix/v1/cluster/members" {
			http.NotFound(w, r)
			return
		}
		g.asked.Add(1)
		type coordinator struct {
			Address string `json:"address"`
		}
		answer := struct {
			Coordinators []coordinator `json:"coordinators,omitempty"`
			Error        string        `json:"coordinators_error,omitempty"`
		}{Error: "no coordinator answers"}
		for _, address := range *g.names.Load() {
			answer.Error = ""
			answer.Coordinators = append(answer.Coordinators, coordinator{address})
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Errorf("answering: %v", err)
		}
	}))
	t.Cleanup(s.Close)
	g.url = s.URL + "/prefix"
	return g
}

func TestGatewayNamesTheCoordinators(t *testing.T) {
	n := startNode(t, "n1", echo)
	table := tableOf(1, n)
	first, second := startCoordinator(t, table), startCoordinator(t, table)
	g := startGateway(t, first.address)
	c, err := Open(t.Context(), Config{Seeds: StaticSeeds(g.url)})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	_, err = c.Put(t.Context(), []byte("k"), []byte("v"))
	require.NoError(t, err)

	// The coordinators move, and the gateway is asked again.
	admin := coordinators(t, StaticSeeds(g.url))
	_, err = admin.GetCluster(t.Context())
	require.NoError(t, err)
	before := g.asked.Load()
	_, err = admin.GetCluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, before, g.asked.Load(), "not asked while its coordinators answer")
	g.names.Store(&[]string{second.address})
	first.refuse(kverr.New(kverr.Unavailable, "moved away"))
	_, err = admin.GetCluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{second.address}, admin.orderedSeeds(t.Context()))
}

func TestGatewayThatNamesNone(t *testing.T) {
	notKring := httptest.NewServer(http.NotFoundHandler())
	defer notKring.Close()
	for seed, want := range map[string]string{
		startGateway(t).url:  "it reaches no coordinator: no coordinator answers",
		notKring.URL:         "404 Not Found: is this the address of a Kring gateway?",
		"http://127.0.0.1:1": "connection refused",
	} {
		c := coordinators(t, StaticSeeds(seed))
		require.Empty(t, c.orderedSeeds(t.Context())) // asks the gateway, however long that takes
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		_, err := c.GetCluster(ctx)
		cancel()
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, seed)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
}

func TestOpenNamesEverySeedThatFailed(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := Open(ctx, Config{
			Seeds: StaticSeeds("127.0.0.1:1", "127.0.0.1:2"), Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		require.ErrorContains(t, err, "coordinator 127.0.0.1:1: ")
		require.ErrorContains(t, err, "coordinator 127.0.0.1:2: ")
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
