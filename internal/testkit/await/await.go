// Package await lets tests wait for conditions that no channel reports.
package await

import (
	"testing"
	"time"
)

const (
	// timeout is longer than any condition takes on the busiest machine. Only a failing test waits that long.
	timeout      = 2 * time.Minute
	pollInterval = 2 * time.Millisecond
)

// Until waits until condition returns true, and fails the test after two minutes. It calls condition on the test's own
// goroutine. So condition may fail the test, and it never runs after Until has returned. After each call, Until pauses
// for at least as long as the call took.
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for began := time.Now(); ; {
		asked := time.Now()
		if condition() {
			return
		}
		if time.Since(began) > timeout {
			t.Fatalf("not in time: %s", what)
		}
		<-time.After(max(pollInterval, time.Since(asked)))
	}
}
