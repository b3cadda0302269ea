//go:build !linux || !(amd64 || arm64)

package cold

import "time"

// On other systems, all reads are ordinary ones, and their times reveal the misses.
const hasSystemCalls = false

func readWithoutWait(uintptr, []byte, int64) (complete, supported bool) { return false, false }
func readDirect(uintptr, []byte, int64) (int, time.Duration, bool)      { return 0, 0, false }
func readBlocking(uintptr, []byte, int64) (int, time.Duration)          { return -1, 0 }
func writeBack(uintptr, int64, int64) (time.Duration, error)            { return 0, nil }

type pageCacheProbe struct{}

func (*pageCacheProbe) isCached(uintptr, int64, int) bool            { return false }
func (*pageCacheProbe) preserveResidency(uintptr, int64, int) func() { return func() {} }
func (*pageCacheProbe) close() error                                 { return nil }
