// Package bubble runs tests of whole members on virtual time.
package bubble

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Run runs f on virtual time. It empties all pools before and after, because channels and timers must stay in the
// bubble in which they were made. So the test must not be parallel.
func Run(t *testing.T, f func(t *testing.T)) {
	emptyPools := func() {
		for range 2 { // the first collection finds unused objects, and the second frees them
			runtime.GC()
		}
	}
	emptyPools()
	defer emptyPools()
	synctest.Test(t, f)
}
