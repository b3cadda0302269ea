// Package slowtest marks the tests that `make test` leaves to `make test-all`.
package slowtest

import "testing"

// Mark skips a test under -short. Call it in a test that takes more than about 2 s on an idle machine. The call must be
// in the test function itself, because .ci/tests finds the slow tests in the source.
func Mark(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: make test-all runs it")
	}
}
