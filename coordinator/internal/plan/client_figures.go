package plan

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// clientReportDelay is the time after which the heartbeats have brought all requests of a moment.
	clientReportDelay = 250 * time.Millisecond
	// leaderSearchDuration is the time that members need to find a new leader. Its figures would be too low until
	// then.
	leaderSearchDuration = 2 * time.Second
	// minClientWindow is the shortest time of which a rate is shown.
	minClientWindow = time.Second

	numRateBuckets = int64((latencyWindow+clientReportDelay)/latencyBucketDuration) + 2
)

// clientFigures computes the figures about clients that operators see. They differ from the throttle's input for Go
// clients: operators see the calls that those report, with their retries and the way over the network, and the
// throttle reads how long the nodes took.
type clientFigures struct {
	completeSince time.Time // every member reports to this coordinator; zero: it does not lead
	gateways      gatewayReports
	latency       latencyTracker
	rates         [numRateBuckets]rateBucket
	shown         *kringv1.ClientLatency // nil: not known
}

// rateBucket has the requests that ended in one latencyBucketDuration.
type rateBucket struct {
	number           int64
	requests, failed float64
}

// ClientReport returns the requests of clients that a heartbeat reports, or nil. A node's own latencies are not among
// them, because gateways and Go clients have counted those requests.
func ClientReport(heartbeat *kringv1.HeartbeatRequest) *kringv1.LatencyCounts {
	if heartbeat.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return heartbeat.GetLatency()
	}
	return heartbeat.GetClientCalls()
}

// add takes the report of a heartbeat.
func (f *clientFigures) add(req *kringv1.HeartbeatRequest, now time.Time) {
	if f.completeSince.IsZero() {
		f.latency.reset(now)
		f.completeSince = now.Add(leaderSearchDuration)
	}
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		f.gateways.add(req, now)
	}
	report := ClientReport(req)
	requests := report.GetUntimed()
	for _, count := range report.GetCounts() {
		requests += count
	}
	if requests == 0 && report.GetFailed() == 0 {
		return
	}
	f.latency.add(report, now)
	f.spread(float64(min(requests, maxLatencyCount)), float64(min(report.GetFailed(), maxLatencyCount)),
		time.Duration(min(max(report.GetOverMillis(), 1), uint64(time.Hour.Milliseconds())))*time.Millisecond, now)
}

// spread divides a report among the buckets that it covers. A gateway that has reached no leader for some seconds
// reports all their requests at once.
func (f *clientFigures) spread(requests, failed float64, over time.Duration, now time.Time) {
	from, to, width := now.Add(-over).UnixNano(), now.UnixNano(), int64(latencyBucketDuration)
	last := bucketNumber(now)
	for number := max(from/width, last-numRateBuckets+1); number <= last; number++ {
		b := &f.rates[number%numRateBuckets]
		if b.number != number {
			*b = rateBucket{number: number}
		}
		share := float64(min(to, (number+1)*width)-max(from, number*width)) / float64(over)
		b.requests, b.failed = b.requests+share*requests, b.failed+share*failed
	}
}

// refresh computes the figures of the last latencyWindow.
func (f *clientFigures) refresh(now time.Time) {
	end := bucketNumber(now.Add(-clientReportDelay)) // the first bucket that is incomplete
	first := max(end-int64(latencyWindow/latencyBucketDuration), bucketNumber(f.completeSince))
	if lacking := f.gateways.newestGap(now).AllUntil; !lacking.IsZero() {
		first = max(first, bucketNumber(lacking)+1)
	}
	window := time.Duration(end-first) * latencyBucketDuration
	if f.completeSince.IsZero() || window < minClientWindow {
		f.shown = nil
		return
	}
	latency := f.latency.summarize(time.Time{}, now)
	f.shown = &kringv1.ClientLatency{
		P50Micros: uint64(latency.p50.Microseconds()), P99Micros: uint64(latency.p99.Microseconds()),
	}
	for _, b := range f.rates {
		if first <= b.number && b.number < end {
			f.shown.RequestsPerSecond += b.requests / window.Seconds()
			f.shown.ErrorsPerSecond += b.failed / window.Seconds()
		}
	}
}
