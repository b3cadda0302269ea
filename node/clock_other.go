//go:build !linux

package node

import (
	"time"

	"github.com/kringdb/kring/node/internal/replica"
)

var started = time.Now()

// now returns the time of the clock that leases are measured with. On systems other than Linux, it may not count the
// time during which the machine is suspended. A primary could then answer with an expired lease after a suspend. Do not
// suspend such a machine.
func now() replica.Time { return replica.Time(time.Since(started)) + 1 }
