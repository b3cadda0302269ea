// Package admin serves the HTTP endpoint of coordinators and nodes for operators: metrics and health checks.
package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kringdb/kring/cmd/internal/logging"
)

const (
	headerTimeout   = 5 * time.Second
	responseTimeout = 30 * time.Second
	stopTimeout     = time.Second
	maxHeaderBytes  = 16 << 10
)

// NewRegistry returns a registry with the metrics of the process, the Go runtime, the build and dropped log lines.
func NewRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewBuildInfoCollector(),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "kring_log_dropped_lines_total", Help: "Log lines that this process dropped because nothing read them.",
		}, func() float64 { return float64(logging.Dropped()) }),
	)
	return r
}

// Server serves /metrics, /livez and /readyz, and Go's profiles and execution traces at /debug/pprof/.
type Server struct {
	Listener            net.Listener
	Registry            *prometheus.Registry
	Ready               func() bool // false: /readyz returns 503
	AllowRemoteProfiles bool        // other machines may read profiles too
	Logger              *slog.Logger
}

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	server := &http.Server{
		Handler:           s.handler(),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       responseTimeout,
		WriteTimeout:      responseTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.Logger.Handler(), slog.LevelWarn),
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(s.Listener) }()
	select {
	case err := <-ended:
		return fmt.Errorf("metrics endpoint: %w", err)
	case <-ctx.Done():
	}
	// A scrape in progress has stopTimeout to finish.
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := server.Shutdown(stopping); err != nil {
		server.Close()
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("metrics endpoint: %w", err)
	}
	return nil
}

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	RegisterProfiles(mux, s.AllowRemoteProfiles)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.Registry, promhttp.HandlerOpts{
		Registry: s.Registry, MaxRequestsInFlight: 4, Timeout: responseTimeout / 2,
	}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive\n") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if s.Ready() {
			writeText(w, http.StatusOK, "ready\n")
			return
		}
		writeText(w, http.StatusServiceUnavailable, "not ready\n")
	})
	return mux
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	// A write error is ignored: this client can no longer receive a response.
	_, _ = io.WriteString(w, text)
}
