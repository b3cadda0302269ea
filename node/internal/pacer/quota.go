package pacer

import (
	"cmp"
	"time"
)

// A CPU quota stops the process in the middle of some turns, and those then last long without any pause. So only the estimated CPU time of
// a turn counts against the quota.
const (
	maxCPUBoundSlice    = 2 * time.Millisecond // a longer turn has probably waited
	chunkOverheadFactor = 2                    // gRPC, ingestion and garbage collection take about as long as the timed work on a chunk
	maxQuotaShare       = 0.8                  // replaces a higher share
)

// cpuEstimate estimates the CPU time of a job's turns.
type cpuEstimate struct {
	median time.Duration // an estimate for the turns so far; 0: there was none
}

// estimate returns the CPU time of a turn. A long one counts as the median, up to twice maxCPUBoundSlice.
func (e *cpuEstimate) estimate(worked time.Duration) time.Duration {
	const step = 16
	median := cmp.Or(e.median, maxCPUBoundSlice/2)
	if worked > median {
		e.median = min(median+median/step, 2*maxCPUBoundSlice)
	} else {
		e.median = max(median-median/step, maxCPUBoundSlice/step)
	}
	if worked <= maxCPUBoundSlice {
		return worked
	}
	return min(worked, median)
}

// TakeMovesCPU estimates the CPU time of snapshots since the last call.
func (p *Pacer) TakeMovesCPU() (cpu time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cpu, p.movesCPU = p.movesCPU, 0
	return cpu
}
