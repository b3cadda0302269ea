// Package movecost has what nodes and coordinators must agree on about the cost of a move.
package movecost

import "time"

// OverheadBytes counts against the rate limit for each copy, in addition to its bytes. It is about what the copy's file
// and syncs write to the disk. Without it, no rate could slow the moves of tiny copies.
const OverheadBytes = 32 << 10

// BytesPerCoreSecond is about how many bytes a node sends or receives in a second of CPU time, with values of 1 KiB.
const BytesPerCoreSecond = 100 << 20

// CopyCPUBytes is how many bytes take as much CPU time as the files and decisions of a copy.
const CopyCPUBytes = 128 << 10

// The parts of a node's CPU quota for its moves, while clients send requests.
const (
	MinShare              = 1. / 4 // however busy the node is
	MinRereplicationShare = 1. / 2 // the same for re-replications, which have a share of their own
	MaxUtilization        = 0.8    // moves also get the time that the node leaves idle, up to this utilization
)

// CPUTime estimates the CPU time for sending or receiving so many bytes.
func CPUTime(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / BytesPerCoreSecond * float64(time.Second))
}

// Share returns the part of a node's CPU quota that its moves get, if other work takes the part busy.
func Share(busy float64) float64 { return max(MaxUtilization-max(busy, 0), MinShare) }
