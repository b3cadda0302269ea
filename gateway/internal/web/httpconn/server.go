package httpconn

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

// The tuned factors. Only TestAblations changes them.
var (
	idleTurns   = int32(5)               // an idle connection stays while others make room, because its client may be about to use it
	firstProbe  = 500 * time.Millisecond // spares an upload with a short wait the probe for its client
	probeGrowth = 1.5                    // spreads the probes over a long wait, because there are only seven bytes for them
)

// Config has the limits of a Server, and what it needs to answer a request without a handler.
type Config struct {
	MaxHeaderBytes                           int
	HeaderTimeout, IdleTimeout, WriteTimeout time.Duration

	KeyPathPrefix string                                       // begins the paths that a connection may refuse itself
	ClientAddress func(peer string, forwarded []string) string // returns the address of a client behind trusted proxies
	// Returns the name under which a request waits in the accept queue.
	ClientName      func(*http.Request) string
	ObserveRefusal  func(h PlainHead, sender string) // records a request before its connection refuses it
	AppendRequestID func([]byte) []byte              // appends a new request ID
	CountRefusal    func(method string, sent int64)  // counts a 503 of a connection
}

// Server is an http.Server whose connections each have a slot.
type Server struct {
	core         *core.Core
	config       Config
	http         *http.Server
	yieldedSlots atomic.Uint64 // connections whose slots were wanted

	mu        sync.Mutex
	openConns map[net.Conn]*connEntry
}

// New returns a Server. The handler must call BeginAnswer before it answers.
func New(c *core.Core, handler http.Handler, config Config) *Server {
	s := &Server{core: c, config: config, openConns: map[net.Conn]*connEntry{}}
	s.http = &http.Server{
		Handler:                      handler,
		DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout:            config.HeaderTimeout,
		IdleTimeout:                  config.IdleTimeout,
		WriteTimeout:                 config.WriteTimeout,
		MaxHeaderBytes:               config.MaxHeaderBytes,
		// Only the size limits headers, because the metadata of one value can need more than Go's 500 lines.
		MaxHeaderValueCount: config.MaxHeaderBytes,
		// These are errors of single connections, such as clients that disconnect.
		ErrorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context {
			return admission.WithAdmitted(admission.WithReadAhead(context.Background(), c.ReadAheadMemory.Budget.Budget))
		},
		ConnContext: connContext,
		ConnState:   s.connState,
	}
	return s
}

// Serve implements core.Frontend.
func (s *Server) Serve(l net.Listener) error {
	accepting := s.listen(l)
	defer accepting.running.Wait()
	if err := s.http.Serve(accepting); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Shutdown implements core.Frontend.
func (s *Server) Shutdown(ctx context.Context) error {
	s.closeUnusedConns(firstRequestGrace)
	defer time.AfterFunc(firstRequestGrace, func() { s.closeUnusedConns(0) }).Stop()
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(err, s.http.Close())
	}
	return nil
}
