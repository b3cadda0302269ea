// Package clientstats counts the requests of clients on their way to the leading coordinator. A Go client counts its
// own calls, and reports them to a node. That node adds them to its heartbeats.
package clientstats

import (
	"math/bits"
	"sync/atomic"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// NoLatency is the latency of a request whose duration says nothing about the cluster, such as a blocking read.
const NoLatency time.Duration = -1

// Latencies are counted in microseconds, in buckets whose bounds are at most 3% apart.
const (
	bucketBits           = 5
	bucketsPerPowerOfTwo = 1 << bucketBits
	buckets              = 22 * bucketsPerPowerOfTwo // up to a minute

	// maxReportedCount is more than a process can have in one bucket between two reports.
	maxReportedCount = 1 << 24
)

// IsFailure reports whether a request has failed through no fault of its client. REST answers these codes with a
// status of 500 or more.
func IsFailure(code kverr.Code) bool {
	switch code {
	case kverr.Internal, kverr.NotPrimary, kverr.Busy, kverr.Unavailable, kverr.OutcomeUnknown, kverr.Deadline,
		kverr.DiskFull, kverr.WrongCluster, kverr.WrongStore, kverr.NotLeader, kverr.RequestTooOld, kverr.UpgradeFirst,
		kverr.Corrupt:
		return true
	default:
		return false
	}
}

// Counter counts requests without a lock. The zero Counter is ready.
type Counter struct {
	timed           [buckets]atomic.Uint64
	untimed, failed atomic.Uint64
}

// Observe counts requests that have ended after the same time, which may be NoLatency.
func (c *Counter) Observe(took time.Duration, requests uint64) {
	if took == NoLatency {
		c.untimed.Add(requests)
		return
	}
	c.timed[bucketOf(uint64(max(took.Microseconds(), 0)))].Add(requests)
}

// ObserveFailure marks one of the counted requests as failed.
func (c *Counter) ObserveFailure() { c.failed.Add(1) }

// Add counts the requests of a report. It adds nothing and returns false unless Take could have made that report.
func (c *Counter) Add(report *kringv1.LatencyCounts) bool {
	counts, uppers := report.GetCounts(), report.GetUpperMicros()
	largest := max(report.GetUntimed(), report.GetFailed())
	for _, n := range counts {
		largest = max(largest, n)
	}
	if len(counts) != len(uppers) || len(counts) > buckets || largest > maxReportedCount {
		return false
	}
	for i, upper := range uppers {
		c.timed[bucketOf(upper)].Add(counts[i])
	}
	c.untimed.Add(report.GetUntimed())
	c.failed.Add(report.GetFailed())
	return true
}

// Take returns the counts, which cover this period, and resets them.
func (c *Counter) Take(period time.Duration) *kringv1.LatencyCounts {
	report := &kringv1.LatencyCounts{
		OverMillis: uint64(max(period.Milliseconds(), 0)), Untimed: c.untimed.Swap(0), Failed: c.failed.Swap(0),
	}
	for i := range c.timed {
		if c.timed[i].Load() > 0 {
			report.UpperMicros = append(report.UpperMicros, highestOf(i))
			report.Counts = append(report.Counts, c.timed[i].Swap(0))
		}
	}
	return report
}

func bucketOf(micros uint64) int {
	shift := max(bits.Len64(micros)-bucketBits-1, 0)
	return min(shift*bucketsPerPowerOfTwo+int(micros>>shift), buckets-1)
}

// highestOf returns the highest latency of a bucket.
func highestOf(bucket int) uint64 {
	shift := max(bucket/bucketsPerPowerOfTwo-1, 0)
	return uint64(bucket-shift*bucketsPerPowerOfTwo+1)<<shift - 1
}
