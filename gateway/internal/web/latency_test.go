package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// TestHeartbeatsTellLatencies checks that the latencies in unanswered heartbeats are sent again.
func TestHeartbeatsTellLatencies(t *testing.T) {
	var answered atomic.Bool
	told, began := make(chan *kringv1.LatencyCounts), make(chan struct{})
	var first sync.Once
	h := start(t, func(c *settings) {
		c.HeartbeatInterval = time.Millisecond
		c.Heartbeat = func(ctx context.Context, r *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
			first.Do(func() { close(began) })
			select {
			case told <- r.GetLatency():
			case <-ctx.Done():
			}
			if !answered.Load() {
				return nil, kverr.New(kverr.Unavailable, "nobody")
			}
			return &kringv1.HeartbeatResponse{}, nil
		}
	})
	<-began
	h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{}) // an earlier answer said that there are no tokens
	h.twin.put("k", "v", client.Attributes{})
	h.do(http.MethodGet, keyPathPrefix+"k", nil)
	h.do(http.MethodHead, keyPathPrefix+"k", nil)
	h.do(http.MethodPut, keyPathPrefix+"k", []byte("w"))
	h.do(http.MethodGet, keyPathPrefix+"none", nil) // 404 is an answer about a value
	h.do(http.MethodDelete, keyPathPrefix+"k", nil)
	h.do(http.MethodGet, "/v1/kv?prefix=k", nil)
	h.do(http.MethodPost, "/v1/batch", []byte(`{"key":"a","value":"1"}`+"\n"+`{"op":"get","key":"a"}`+"\nno line\n"))
	for _, other := range []string{"/v1/cluster", "/livez", "/none", keyPathPrefix, keyPathPrefix + "k?unknown=1"} {
		h.do(http.MethodGet, other, nil)
	}
	require.Zero(t, total(<-told), "the first was made before any request")
	for range 3 {
		require.EqualValues(t, 8, total(<-told))
	}
	answered.Store(true)
	again := 0
	for counts := <-told; total(counts) > 0; counts = <-told {
		require.EqualValues(t, 8, total(counts))
		again++
	}
	require.LessOrEqual(t, again, 2, "one that was already on its way, and the first that is answered")
}

// TestLatencyIsOurs checks that the latency includes the time of the cluster. It must not include the time in which a
// slow client sends the body or reads the answer.
func TestLatencyIsOurs(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	synctest.Test(t, func(t *testing.T) {
		twin := newTwin()
		config := defaultSettings()
		config.ID, config.Listener, config.Client = "g1", listener, twin
		var counts *kringv1.LatencyCounts
		config.Heartbeat = func(_ context.Context, r *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
			if total(r.GetLatency()) > 0 {
				counts = r.GetLatency()
			}
			return &kringv1.HeartbeatResponse{}, nil
		}
		g, err := config.build()
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- g.core.Run(ctx) }()
		twin.before = func(context.Context, string, []byte) error {
			<-time.After(30 * time.Millisecond)
			return nil
		}
		body, sender := io.Pipe()
		go func() {
			<-time.After(time.Second)
			fmt.Fprint(sender, "value")
			sender.Close()
		}()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://127.0.0.1"+keyPathPrefix+"k", body)
		require.NoError(t, err)
		request.ContentLength = -1
		answer := newSlowWriter(time.Second)
		g.ServeHTTP(answer, request)
		require.Equal(t, http.StatusCreated, answer.status)
		stop()
		require.NoError(t, <-ended)
		require.EqualValues(t, 1, total(counts))
		require.InEpsilon(t, 30_000, float64(counts.GetUpperMicros()[0]), 0.02)
	})
}

// slowWriter simulates a client that reads the answer slowly.
type slowWriter struct {
	header http.Header
	status int
	pause  time.Duration
}

func newSlowWriter(pause time.Duration) *slowWriter { return &slowWriter{http.Header{}, 0, pause} }

func (w *slowWriter) Header() http.Header { return w.header }

func (w *slowWriter) WriteHeader(status int) {
	w.status = status
	<-time.After(w.pause)
}

func (w *slowWriter) Write(p []byte) (int, error) {
	<-time.After(w.pause)
	return len(p), nil
}

func total(counts *kringv1.LatencyCounts) (n uint64) {
	for _, c := range counts.GetCounts() {
		n += c
	}
	return n
}
