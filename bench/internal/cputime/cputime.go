// Package cputime reads how the machine has spent its CPU time.
package cputime

import (
	"os"
	"strconv"
	"strings"
)

// Ticks is the CPU time of all cores since the machine started. The unit does not matter, because only shares are used.
type Ticks struct {
	Busy, Idle int64
	Niced      int64 // the part of Busy that went to processes of low priority
}

// Read returns the present counts. They are zero if the system does not report them.
func Read() Ticks {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return Ticks{}
	}
	return parse(string(b))
}

func parse(stat string) (t Ticks) {
	line, _, _ := strings.Cut(stat, "\n")
	const niceField, idleField, waitField, firstVMField = 2, 4, 5, 9
	for i, f := range strings.Fields(line) {
		n, err := strconv.ParseInt(f, 10, 64)
		switch {
		case err != nil || i >= firstVMField: // user time already includes guest time
		case i == idleField || i == waitField:
			t.Idle += n
		case i == niceField:
			t.Busy, t.Niced = t.Busy+n, n
		default:
			t.Busy += n
		}
	}
	return t
}

// Since returns the time between before and t.
func (t Ticks) Since(before Ticks) Ticks {
	return Ticks{Busy: t.Busy - before.Busy, Idle: t.Idle - before.Idle, Niced: t.Niced - before.Niced}
}

// SpareShare returns the share of the time that an ordinary process could have had in addition. Without counts, it is
// 1.
func (t Ticks) SpareShare() float64 {
	if t.Busy+t.Idle <= 0 {
		return 1
	}
	return float64(t.Idle+t.Niced) / float64(t.Busy+t.Idle)
}
