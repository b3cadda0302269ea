package bench

import (
	"context"
	"time"
)

// wire is what the connections know about one operation, and its error does not say. A worker passes it in the context.
type wire struct {
	connecting time.Duration // spent waiting for a connection, or opening one
	queued     bool          // all connections were in use
	unsent     bool          // the generator had no connection for the request
	exhausted  bool          // because this machine has no more files or ports
	silent     bool          // the address did not answer
}

func (w *wire) waitedSince(t time.Time) { w.connecting += time.Since(t) }

type wireKey struct{}

func withWire(ctx context.Context, w *wire) context.Context {
	return context.WithValue(ctx, wireKey{}, w)
}

// wireOf returns the wire of the operation. Outside a run, it returns one that is never read.
func wireOf(ctx context.Context) *wire {
	if w, ok := ctx.Value(wireKey{}).(*wire); ok {
		return w
	}
	return new(wire)
}
