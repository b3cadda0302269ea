//go:build !linux || !(amd64 || arm64)

package cold

import "time"

// On other systems, all reads are ordinary ones, and their times reveal the misses.
const hasSystemCalls = false

func readCached(uintptr, []byte, int64) outcome { return unsupported }

func readBlocking(uintptr, []byte, int64) (time.Duration, bool) { return 0, false }
