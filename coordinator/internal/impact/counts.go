package impact

import (
	"math/bits"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Latencies are counted in microseconds, in eight buckets for each power of two. That is coarse, because the histogram
// of an open operation is replicated: it takes a few hundred bytes.
const (
	bucketBits = 3
	numBuckets = 24 << bucketBits // up to a minute

	// maxReportedCount is more than a member can answer between two heartbeats. It keeps the sums from overflowing.
	maxReportedCount = 1 << 32
)

// counts holds the requests of some time.
type counts struct {
	requests, failed uint64
	latencies        [numBuckets]uint64
}

// addReport adds the requests of a heartbeat. It ignores a malformed report.
func (c *counts) addReport(report *kringv1.LatencyCounts) {
	if len(report.GetCounts()) != len(report.GetUpperMicros()) {
		return
	}
	for i, upper := range report.GetUpperMicros() {
		n := min(report.GetCounts()[i], maxReportedCount)
		c.latencies[bucketOf(upper)] += n
		c.requests += n
	}
	c.requests += min(report.GetUntimed(), maxReportedCount)
	c.failed += min(report.GetFailed(), maxReportedCount)
}

// p99Micros interpolates the 99th percentile within its bucket. It returns 0 if no request had a latency.
func (c *counts) p99Micros() uint64 {
	var timed uint64
	for _, n := range c.latencies {
		timed += n
	}
	rank := 0.99 * float64(timed)
	for i, n := range c.latencies {
		if n > 0 && float64(n) >= rank {
			width := float64(lowestOf(i+1) - lowestOf(i))
			return max(lowestOf(i)+uint64(width*rank/float64(n)), 1)
		}
		rank -= float64(n)
	}
	return 0
}

// histogram returns the latencies for the replicated state.
func (c *counts) histogram() *kringv1.LatencyCounts {
	h := &kringv1.LatencyCounts{}
	for i, n := range c.latencies {
		if n > 0 {
			h.UpperMicros = append(h.UpperMicros, lowestOf(i+1)-1)
			h.Counts = append(h.Counts, n)
		}
	}
	return h
}

// storedCounts returns the counts of a period that an earlier leader has stored.
func storedCounts(p *kringv1.ClientPeriod) *counts {
	c := &counts{requests: p.GetRequests(), failed: p.GetFailed()}
	h := p.GetLatencies()
	for i := range min(len(h.GetCounts()), len(h.GetUpperMicros())) {
		c.latencies[bucketOf(h.GetUpperMicros()[i])] += h.GetCounts()[i]
	}
	return c
}

func bucketOf(micros uint64) int {
	shift := max(bits.Len64(micros)-bucketBits-1, 0)
	return min(shift<<bucketBits+int(micros>>shift), numBuckets-1)
}

// lowestOf returns the lowest latency of a bucket.
func lowestOf(bucket int) uint64 {
	shift := max(bucket>>bucketBits-1, 0)
	return uint64(bucket-shift<<bucketBits) << shift
}
