// Package resources finds how much memory and how many processors a process may use, and tunes Go's runtime to that.
package resources

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/debug"
)

// Shares of the machine for processes that run together on it.
const (
	memoryDivisor  = 2         // all processes together get 1/memoryDivisor of the memory as a soft limit
	minMemoryBytes = 256 << 20 // applies to each process
	bytesPerMiB    = 1 << 20
	minThreads     = 1
)

// defaultMaxProcs is how many threads Go runs at a time by default. That follows GOMAXPROCS, and roughly the CPU limit of a
// container. runtime.NumCPU knows neither.
var defaultMaxProcs = runtime.GOMAXPROCS(0)

// SharedMachineEnv returns environment variables that keep n Go processes on one machine from disturbing each other. Without
// them, each process would use all cores, which costs all of them a third of their speed.
func SharedMachineEnv(n int) []string {
	n = max(n, 1)
	environment := []string{fmt.Sprintf("GOMAXPROCS=%d", max(minThreads, defaultMaxProcs/n))}
	if memory := memoryBytes(); memory > 0 {
		limit := max(minMemoryBytes, memory/memoryDivisor/uint64(n))
		environment = append(environment, fmt.Sprintf("GOMEMLIMIT=%dMiB", limit/bytesPerMiB))
	}
	return environment
}

// GatewayGCPercent is the argument of TuneGC for a gateway. A gateway has about 10 MB in use. By default, Go would collect
// after every further 10 MB, which takes a tenth of the gateway's processor time.
const GatewayGCPercent = 400

// TuneGC configures Go's runtime for a process that has the machine or the container to itself. Unless GOMEMLIMIT is
// off, the memory limit becomes MemoryLimit. The limit is soft: near it, the garbage collector works more. Unless the
// environment sets GOGC, garbage becomes its value: how much garbage may gather before a collection, in percent of the
// memory in use. 0 leaves Go's default, 100.
func TuneGC(garbage int) {
	if memory := MemoryLimit(); memory > 0 && os.Getenv("GOMEMLIMIT") != "off" {
		debug.SetMemoryLimit(memory)
	}
	switch {
	case os.Getenv("GOGC") != "":
	case garbage > 0:
		debug.SetGCPercent(garbage)
	default:
		ballast = make([]byte, min(MemoryLimit()/ballastDivisor, maxBallast))
	}
}

// ballast counts as memory in use, and so allows as much more garbage. It is never touched, so it takes no memory itself. A new
// node has a small heap, and would otherwise collect many times a second while it receives its copies.
var ballast []byte //nolint:unused // only the garbage collector looks at it

const ballastDivisor, maxBallast = 64, 32 << 20

// ReserveOffHeap lowers the memory limit of Go's runtime by what the process uses outside Go's heap, but not below a quarter
// of MemoryLimit.
func ReserveOffHeap(bytes int64) {
	if memory := MemoryLimit(); memory > 0 && os.Getenv("GOMEMLIMIT") != "off" {
		debug.SetMemoryLimit(max(memory-bytes, memory/4))
	}
}

// MemoryLimit returns how much memory this process should use. That is nine tenths of what the machine or its control groups
// allow, or GOMEMLIMIT if it is lower. 0 means unknown.
func MemoryLimit() int64 {
	limit := debug.SetMemoryLimit(-1) // -1 only reads the limit
	if allowed := memoryBytes(); allowed > 0 {
		limit = min(limit, int64(allowed/10*9)) //nolint:gosec // no machine has 8 EiB
	}
	if limit == math.MaxInt64 {
		return 0
	}
	return limit
}

// DefaultCacheBytes returns how much of MemoryLimit a node uses as a cache for reads: an eighth. 0 means unknown.
func DefaultCacheBytes() int64 { return MemoryLimit() / 8 }

// MaxProcsFor returns the right GOMAXPROCS for a process with this number of nodes. The log of each node spends most of its
// time in a sync. A blocking system call keeps its share of GOMAXPROCS until the runtime notices. With as many nodes as
// cores, everything else would stop for that long.
func MaxProcsFor(nodes int) int { return defaultMaxProcs + max(nodes-1, 0) }
