package bench

import (
	"context"
	"time"
)

// connTrace is what the connections know about one operation, and its error does not say. A worker passes it in the
// context.
type connTrace struct {
	connectionWait time.Duration // time spent waiting for a connection, or opening one
	queuedForConn  bool          // all connections were in use
	neverSent      bool          // the generator had no connection for the request
	outOfSockets   bool          // this machine has no more files or ports
	unanswered     bool          // the address did not answer
}

func (c *connTrace) addWaitSince(t time.Time) { c.connectionWait += time.Since(t) }

type (
	connTraceKey  struct{}
	runContextKey struct{}
)

// withConnTrace returns the parent of a worker's context. run is the context that all workers share.
func withConnTrace(run context.Context, w *connTrace) context.Context {
	return context.WithValue(context.WithValue(run, runContextKey{}, run), connTraceKey{}, w)
}

// isInterrupted reports whether ctx has ended. The end of a run reaches its workers one after another, so isInterrupted waits for that.
func isInterrupted(ctx context.Context) bool {
	if run, ok := ctx.Value(runContextKey{}).(context.Context); ok && run.Err() != nil {
		<-ctx.Done()
	}
	return ctx.Err() != nil
}

// connTraceFrom returns the connTrace of the operation. Outside a run, it returns one that is never read.
func connTraceFrom(ctx context.Context) *connTrace {
	if w, ok := ctx.Value(connTraceKey{}).(*connTrace); ok {
		return w
	}
	return new(connTrace)
}
