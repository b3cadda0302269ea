// Package service runs the parts of a process together and stops them in order.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Service is one part of a process. Run works until ctx ends, stops cleanly and returns nil. If Run returns in any
// other way, the process ends.
type Service struct {
	Name string
	Run  func(ctx context.Context) error
}

// DefaultGrace bounds the stop of one service.
const DefaultGrace = 10 * time.Second

// Group is a set of services that start and stop together.
type Group struct {
	Logger *slog.Logger
	Grace  time.Duration // limit for the stop of each service, after which Run continues with an error; 0: DefaultGrace
	// Services start in this order, so that each can rely on the ones before it. They stop in the reverse order.
	Services []Service
}

type runningService struct {
	Service
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

// Run starts every service and returns once all have stopped. It returns nil if ctx ended and every service stopped
// cleanly, otherwise the first error.
func (g *Group) Run(ctx context.Context) error {
	ended := make(chan *runningService, len(g.Services))
	started := make([]*runningService, 0, len(g.Services))
	for _, s := range g.Services {
		// sctx does not end with ctx: each service is cancelled when its turn comes.
		sctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		r := &runningService{Service: s, cancel: cancel, done: make(chan struct{})}
		started = append(started, r)
		go func() {
			r.err = r.Run(sctx)
			close(r.done)
			ended <- r
		}()
	}
	var cause error
	select {
	case <-ctx.Done():
	case r := <-ended:
		cause = fmt.Errorf("%s: %w", r.Name, orUnexpected(r.err))
		g.log().Error("stopping because a part ended", "part", r.Name, "error", orUnexpected(r.err))
	}
	for i := len(started) - 1; i >= 0; i-- {
		if err := g.stop(started[i]); err != nil && cause == nil {
			cause = err
		}
	}
	return cause
}

func (g *Group) stop(r *runningService) error {
	r.cancel()
	grace := g.Grace
	if grace <= 0 {
		grace = DefaultGrace
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-r.done:
	case <-timer.C:
		return fmt.Errorf("%s did not stop within %s", r.Name, grace)
	}
	if r.err != nil && !errors.Is(r.err, context.Canceled) {
		return fmt.Errorf("stop %s: %w", r.Name, r.err)
	}
	return nil
}

func (g *Group) log() *slog.Logger {
	if g.Logger != nil {
		return g.Logger
	}
	return slog.Default()
}

func orUnexpected(err error) error {
	if err == nil {
		return errors.New("ended unexpectedly")
	}
	return err
}

// signalDebounce is the time after the first signal before which further signals are ignored. Some senders signal a
// process and also its whole group.
const signalDebounce = 500 * time.Millisecond

// SignalContext returns a context that ends at SIGINT or SIGTERM, or when the terminal closes. A second signal ends the
// process at once.
func SignalContext(parent context.Context) (context.Context, context.CancelFunc) {
	return SignalContextWithGrace(parent, 0)
}

// SignalContextWithGrace is SignalContext with a time limit. If the process still runs limit after the first signal, it ends at once,
// even if some part hangs. 0 means no limit.
func SignalContextWithGrace(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return signalContext(parent, limit, hasTerminal())
}

func signalContext(parent context.Context, limit time.Duration, terminal bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	handleHangup(signals, terminal)
	go func() {
		defer signal.Stop(signals)
		select {
		case <-signals:
			cancel()
		case <-ctx.Done():
			return
		}
		var overdue <-chan time.Time
		if limit > 0 {
			overdue = time.After(limit)
		}
		for began := time.Now(); ; {
			select {
			case <-overdue:
				exitOverdue(limit)
			case s := <-signals:
				if time.Since(began) >= signalDebounce {
					exitWithMessage("told again while stopping, ending at once", exitCode(s))
				}
			case <-parent.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// handleHangup decides what SIGHUP does, which would end the process at once. If a terminal started the process, SIGHUP
// means that the terminal closes, and the process stops cleanly. Otherwise the signal comes from a script that asks
// servers to read their files again, perhaps on all machines at the same time. Members read them without it, so the
// process ignores it. It also does so after nohup.
func handleHangup(signals chan<- os.Signal, terminal bool) {
	if terminal && !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
		return
	}
	signal.Ignore(syscall.SIGHUP)
}

// hasTerminal reports whether a terminal controls the process.
func hasTerminal() bool {
	f, err := os.Open("/dev/tty")
	return err == nil && f.Close() == nil
}

// exitCode returns the exit code that a shell reports for a process killed by s.
func exitCode(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return 128 + int(n)
	}
	return 1
}
