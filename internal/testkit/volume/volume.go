// Package volume models the volume of a cloud for tests and measurements, on real or virtual time.
package volume

import (
	"sync"
	"time"
)

// OperationBytes is the most that counts as one operation.
const OperationBytes = 256 << 10

// burstDuration is how much of its limits an idle volume can use at once.
const burstDuration = 50 * time.Millisecond

// Limits are shared by reads and writes. A zero means no limit.
type Limits struct {
	Operations, Bytes int // a second
	Latency           time.Duration
}

// Totals is the work of a volume so far.
type Totals struct{ Reads, ReadBytes, Writes, WrittenBytes int }

// Volume serves operations in the order of their arrival. Its zero value has no limits. It is safe for concurrent use.
type Volume struct {
	mu        sync.Mutex
	limits    Limits
	busyUntil [2]time.Time // when the work so far is within the limit of operations, and of bytes
	totals    Totals
}

// Limit applies to later operations.
func (v *Volume) Limit(l Limits) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.limits = l
}

// Totals includes the operations in progress.
func (v *Volume) Totals() Totals {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.totals
}

// Read returns when the volume has served a read.
func (v *Volume) Read(bytes int) {
	<-time.After(v.reserve(bytes, &v.totals.Reads, &v.totals.ReadBytes))
}

// Write returns when the volume has served a write.
func (v *Volume) Write(bytes int) {
	<-time.After(v.reserve(bytes, &v.totals.Writes, &v.totals.WrittenBytes))
}

func (v *Volume) reserve(bytes int, allOperations, allBytes *int) (wait time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now, operations := time.Now(), (bytes+OperationBytes-1)/OperationBytes
	*allOperations, *allBytes = *allOperations+operations, *allBytes+bytes
	for i, limit := range []struct{ amount, rate int }{{operations, v.limits.Operations}, {bytes, v.limits.Bytes}} {
		if limit.rate > 0 {
			owed := max(v.busyUntil[i].Sub(now), -burstDuration) + time.Duration(limit.amount)*time.Second/time.Duration(limit.rate)
			v.busyUntil[i], wait = now.Add(owed), max(wait, owed)
		}
	}
	return wait + v.limits.Latency
}
