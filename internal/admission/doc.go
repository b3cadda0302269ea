// Package admission shares scarce things between clients, and refuses only what cannot be served in time.
//
// Gates share the nodes, whose Intake says how much they take. A Budget shares a fixed amount, such as memory. Both let
// requests wait in one queue for each client (queue.go), and both refuse by the same rule (refuse.go). factors.go has
// all tuned numbers.
//
// docs/internals/overload.md explains the choices.
package admission

// Cost returns the cost of so many operations with so many bytes in all.
func Cost(operations, bytes int) int { return max(operations, 1) + bytes/costBytes }

// Caller says whose turn a request uses.
type Caller struct {
	// Client names a queue. Clients get equal shares of the capacity.
	Client string
	// Backpressured marks a part of a stream, such as an import. Its sender slows down when it waits, so it is not
	// refused for overload.
	Backpressured bool
}
