//go:build !faults

// Package wallclock reads the wall clock. In builds with the tag "faults", a file can set the clock wrong: see package
// faultdir.
package wallclock

import (
	"time"

	"github.com/kringdb/kring/internal/system"
)

// UnixNano returns t in nanoseconds since 1970. The caller must take t from time.Now.
func UnixNano(t time.Time) int64 {
	if m := system.Simulated(); m != nil {
		t = t.Add(m.ClockAhead())
	}
	return t.UnixNano()
}
