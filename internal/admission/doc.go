// Package admission shares scarce things between clients, and refuses only what cannot be served in time.
//
// A Gate shares the capacity of the cluster, and finds that capacity from the latency (limit.go). A Budget shares a
// fixed amount, such as memory. Both let requests wait in one queue for each client (queue.go), and both refuse by the same
// rule (refuse.go). factors.go has all tuned numbers.
//
// A Backlog is for a server that cannot let requests wait, and knows their timeouts.
//
// docs/internals/overload.md explains the choices.
package admission

import "context"

// Cost returns the cost of so many operations with so many bytes in all.
func Cost(operations, bytes int) int { return max(operations, 1) + bytes/costBytes }

// Caller says whose turn a request uses.
type Caller struct {
	// Client names a queue. Clients get equal shares of the capacity.
	Client string
	// Patient marks a part of a stream, such as an import. Its sender slows down when it waits, so it is not refused for
	// overload.
	Patient bool
}

type admittedKey struct{}

// WithAdmitted returns a context for the calls of a server that has gates of its own. Later gates let those calls pass:
// a second queue would hide the latency that the first gate measures.
func WithAdmitted(ctx context.Context) context.Context {
	return context.WithValue(ctx, admittedKey{}, true)
}

// Admitted reports whether ctx comes from WithAdmitted.
func Admitted(ctx context.Context) bool { return ctx.Value(admittedKey{}) != nil }

// ShareHeader is the gRPC metadata with which a gateway tells its clients apart for a node's queues.
const ShareHeader = "kring-share"
