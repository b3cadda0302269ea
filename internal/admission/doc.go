// Package admission keeps a server working at its capacity when more requests arrive than it can serve.
//
// A Gate stands before the work. It has three parts:
//
//   - The limit (limit.go) says how much work may be in progress. It follows the latency, so that admitted requests are
//     served quickly. Slots (slots.go) counts that work, except for requests that are stuck.
//   - Other requests wait in one queue for each client (queue.go). The clients take turns.
//   - A long queue alone is no overload: a fixed number of callers that wait for their answers is only slowed. The gate
//     refuses a client's requests only if the number of callers keeps growing (trend.go).
//
// A Backlog is for a server that cannot let requests wait, and knows their timeouts.
//
// docs/internals/overload.md explains the choices.
package admission

import "context"

// costBytes is how many bytes cost as much as one small request.
const costBytes = 16 << 10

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
