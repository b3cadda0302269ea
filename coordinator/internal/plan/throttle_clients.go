package plan

import (
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Gateways report the latencies of their clients, and nodes those of Go clients. They are merged in time slots, and
// dropped with their bucket.
const (
	latencyWindow         = 5 * time.Second
	latencyBucketDuration = 250 * time.Millisecond
	numLatencyBuckets     = int(latencyWindow/latencyBucketDuration) + 1 // one more, because the newest is incomplete
	maxLatencyMicros      = int64(time.Minute / time.Microsecond)
	histogramDigits       = 2
	// Limits for one heartbeat: more bars than a histogram of two digits has, and more requests than a gateway can
	// answer.
	maxLatencyBars  = 8192
	maxLatencyCount = 1 << 32
)

// latencySummary summarizes the latency of client requests in a period.
type latencySummary struct {
	requests  uint64
	perSecond float64
	p50, p99  time.Duration
}

// latencyTracker merges the reports of the last latencyWindow.
type latencyTracker struct {
	startedAt time.Time // no reports from before this time
	buckets   [numLatencyBuckets]latencyBucket
}

// latencyBucket holds the reports of one latencyBucketDuration.
type latencyBucket struct {
	number    int64 // Unix time divided by latencyBucketDuration
	histogram *hdr.Histogram
}

func newClientHistogram() *hdr.Histogram { return hdr.New(1, maxLatencyMicros, histogramDigits) }

// add adds the report of one heartbeat. It ignores a report that covers more time than the window, because its requests
// may be too old.
func (t *latencyTracker) add(counts *kringv1.LatencyCounts, now time.Time) {
	if len(counts.GetCounts()) == 0 || counts.GetOverMillis() > uint64(latencyWindow.Milliseconds()) ||
		len(counts.GetUpperMicros()) != len(counts.GetCounts()) || len(counts.GetCounts()) > maxLatencyBars {
		return
	}
	number := bucketNumber(now)
	slot := &t.buckets[number%int64(numLatencyBuckets)]
	if slot.histogram == nil {
		slot.histogram = newClientHistogram()
	}
	if slot.number != number {
		slot.number = number
		slot.histogram.Reset()
	}
	for i, upper := range counts.GetUpperMicros() {
		if n := counts.GetCounts()[i]; n <= maxLatencyCount {
			// The value is always in range, so there is no error.
			_ = slot.histogram.RecordValues(int64(min(upper, uint64(maxLatencyMicros))), int64(n))
		}
	}
}

func bucketNumber(t time.Time) int64 { return t.UnixNano() / int64(latencyBucketDuration) }

// summarize summarizes the reports between from and now, but none older than the window.
func (t *latencyTracker) summarize(from, now time.Time) latencySummary {
	oldest := now.Add(-latencyWindow)
	if from.After(oldest) {
		oldest = from
	}
	first, last := bucketNumber(oldest)+1, bucketNumber(now) // buckets that started after oldest
	if t.startedAt.After(oldest) {
		oldest = t.startedAt
		first = bucketNumber(oldest) // this bucket has no older reports
	}
	var all *hdr.Histogram // an idle cluster needs none
	var wait latencySummary
	for i := range t.buckets {
		if s := &t.buckets[i]; s.histogram != nil && s.number >= first && s.number <= last {
			if all == nil {
				all = newClientHistogram()
			}
			_ = all.Merge(s.histogram) // the histograms have the same layout, so no value is dropped
		}
	}
	if all == nil || all.TotalCount() == 0 {
		return wait
	}
	span := max(now.Sub(oldest), latencyBucketDuration)
	wait.requests = uint64(all.TotalCount())
	wait.perSecond = float64(wait.requests) / span.Seconds()
	quantiles := all.ValueAtPercentilesSlice([]float64{50, 99})
	wait.p50, wait.p99 = time.Duration(quantiles[0])*time.Microsecond, time.Duration(quantiles[1])*time.Microsecond
	return wait
}

// reset drops all reports.
func (t *latencyTracker) reset(now time.Time) {
	t.startedAt = now
	for i := range t.buckets {
		t.buckets[i].number = 0
	}
}
