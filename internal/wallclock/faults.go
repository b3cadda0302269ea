//go:build faults

// Package wallclock reads the wall clock. A file can set the clock wrong: see package faultdir.
package wallclock

import (
	"os"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/faultdir"
)

// pollInterval is the time between two reads of the fault file. The clock is read too often to read the file each time.
const pollInterval = 10 * time.Millisecond

var (
	dir         = os.Getenv(faultdir.EnvVar)
	start       = time.Now()
	lastPoll    atomic.Int64 // time of the last file read after start, in nanoseconds
	offsetNanos atomic.Int64
)

// UnixNano returns t in nanoseconds since 1970, plus the offset of the fault. The caller must take t from time.Now.
func UnixNano(t time.Time) int64 {
	at, last := int64(time.Since(start)), lastPoll.Load()
	if dir != "" && at-last >= int64(pollInterval) && lastPoll.CompareAndSwap(last, at) {
		offsetNanos.Store(int64(faultdir.Dir(dir).ClockAhead()))
	}
	return t.UnixNano() + offsetNanos.Load()
}
