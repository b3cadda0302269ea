package node

import (
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/node/internal/replica"
)

// now returns the time of the clock that leases are measured with. It counts the time during which the machine is
// suspended, because leases must end during a suspend too (rule 16). Go's own monotonic clock does not count that time.
func now() replica.Time {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("node: CLOCK_BOOTTIME: " + err.Error()) // Linux has it since 2.6.39
	}
	return replica.Time(t.Nano())
}
