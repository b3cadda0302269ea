package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/flow/trickle"
)

// defaultSilenceTimeout is how long a stream may wait for answers without getting any before its node gets a health check. The
// health check may take as long again. A healthy node can take longer to answer: writes wait while an unreachable
// replica is removed from the in-sync set.
const defaultSilenceTimeout = time.Second

// pollsPerSilenceTimeout is how often detectHang polls for answers in that time.
const pollsPerSilenceTimeout = 4

// idleTimeoutFactor is how many times defaultSilenceTimeout a stream may be idle before its node gets a health check. So the client
// finds a broken path before requests need it.
const idleTimeoutFactor = 5

// detectHang returns true if the node fails a health check, and false if ctx ends. The node gets one if it answers nothing while
// requests wait for it, and now and then while there are none. detectHang polls for answers at intervals, so that
// requests need no timers.
func (s *batchStream) detectHang(ctx context.Context) bool {
	ticker := time.NewTicker(s.silenceTimeout / pollsPerSilenceTimeout)
	defer ticker.Stop()
	quiet, idle, answers := 0, 0, uint64(0)
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
		s.mu.Lock()
		silent, owes := s.framesReceived == answers, len(s.onWire) > 0
		answers = s.framesReceived
		s.mu.Unlock()
		quiet, idle = quiet+1, idle+1
		if !silent || !owes {
			quiet = 0
		}
		if !silent || owes {
			idle = 0
		}
		if quiet < pollsPerSilenceTimeout && idle < idleTimeoutFactor*pollsPerSilenceTimeout {
			continue
		}
		if !s.passesHealthCheck(ctx) {
			return ctx.Err() == nil
		}
		quiet, idle = 0, 0
	}
}

// passesHealthCheck reports whether the node answers a health check in time. The answer may wait behind large ones.
func (s *batchStream) passesHealthCheck(ctx context.Context) bool {
	return s.meter.Call(ctx, s.silenceTimeout, s.healthCheck) == nil
}

// hasBytesInFlight reports whether requests with at least so many bytes are unanswered.
func (s *batchStream) hasBytesInFlight(bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wireBytes >= bytes
}

// awaitHealthy repeats the health check until the node answers, and reports whether it did before ctx ended. Meanwhile,
// the stream refuses requests.
func (s *batchStream) awaitHealthy(ctx context.Context) bool {
	for !s.passesHealthCheck(ctx) {
		if !backoff.Sleep(ctx, s.silenceTimeout/pollsPerSilenceTimeout) {
			return false
		}
	}
	return true
}

// checkHealth makes a health check, which costs the node almost nothing. Any answer counts, even that the node does not
// serve health checks.
func checkHealth(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Canceled, codes.Unavailable:
		return err
	}
	return nil
}

// keepOpenInterval is well below the time after which a node pings a silent client.
const keepOpenInterval = 4 * time.Second

// keepOpen sends health checks while c receives a long message, and calls receiving before each. Otherwise the node
// would close the connection, because its ping waits behind that message. The caller must call stop.
func (c connection) keepOpen(ctx context.Context, receiving func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	received := c.meter.Received.Load()
	timer := time.AfterFunc(keepOpenInterval, func() {
		for ctx.Err() == nil {
			interval, end := context.WithTimeout(ctx, keepOpenInterval)
			before := received
			received = c.meter.Received.Load()
			if trickle.IsProgress(received-before, keepOpenInterval) {
				receiving()
				_ = checkHealth(interval, c) // Only the request matters, and its answer may be late.
			}
			<-interval.Done()
			end()
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}
