// Package knob lets the simulation of clusters (cmd/e2e/sim) shrink thresholds, so that its little data takes the paths
// of large data. It also tells the simulation which paths a run has taken. Each name needs an entry in the table of
// cmd/e2e/sim/knobs_test.go.
//
// Without the build tag sim, the compiler reduces each call to its argument or its comparison.
package knob

// Simulation receives the calls of this package, from any goroutine and under any lock.
type Simulation interface {
	Value(name string, usual int) int
	Took(name string)
	Track(held func() int)
}

var simulation Simulation

// Simulate must be called before any member starts.
func Simulate(s Simulation) { simulation = s }

// Value returns usual, unless the simulation has shrunk this threshold. It never changes within a process.
func Value(name string, usual int) int {
	if enabled && simulation != nil {
		return simulation.Value(name, usual)
	}
	return usual
}

// Mark records that the caller takes the path of this name.
func Mark(name string) { MarkIf(name, true) }

// MarkIf is Mark for a path that has no branch of its own.
func MarkIf(name string, taken bool) {
	if enabled && taken && simulation != nil {
		simulation.Took(name)
	}
}

// Reached reports whether n is at least the threshold's Value. If so, it marks the path of that name.
func Reached(name string, n, usual int) bool {
	reached := n >= Value(name, usual)
	MarkIf(name, reached)
	return reached
}

// Exceeds is Reached for the comparison n > usual.
func Exceeds(name string, n, usual int) bool { return Reached(name, n, usual+1) }

// Track registers a budget of the caller's member. While that member has no clients, held must return to 0.
func Track(held func() int) {
	if enabled && simulation != nil {
		simulation.Track(held)
	}
}
