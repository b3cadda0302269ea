package node

import (
	"context"
	"math"
	"math/bits"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Latencies are counted in microseconds. Each power of two has bucketsPerPowerOfTwo buckets, so that a bucket's bounds
// are at most 12.5% apart.
const (
	bucketsPerPowerOfTwo = 8
	latencyBuckets       = 28 * bucketsPerPowerOfTwo // up to a minute and more
	latencyWindowSeconds = 10                        // seconds that the quantiles cover
)

// latencyHistogram counts the latency of one request in each frame, without a lock. If a node is idle, every request has its own
// frame.
type latencyHistogram struct {
	buckets [latencyBuckets]atomic.Uint64
}

func (h *latencyHistogram) observe(took time.Duration, requests uint64) {
	h.buckets[latencyBucket(uint64(max(took.Microseconds(), 0)))].Add(requests)
}

// takeCounts returns the counts of the last period, and resets them. It returns nil if there are none.
func (h *latencyHistogram) takeCounts(period time.Duration) *kringv1.LatencyCounts {
	counts := &kringv1.LatencyCounts{OverMillis: uint64(max(period.Milliseconds(), 0))}
	for i := range h.buckets {
		if n := h.buckets[i].Swap(0); n > 0 {
			counts.UpperMicros, counts.Counts = append(counts.UpperMicros, bucketUpperBound(i)), append(counts.Counts, n)
		}
	}
	if len(counts.Counts) == 0 {
		return nil
	}
	return counts
}

// unaryInterceptor counts, for the throttle, the latency of the unary calls with which Go clients read and write. A
// large listing counts as several requests, as in the meter of load, and each of them has its part of the time.
func (h *latencyHistogram) unaryInterceptor(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	began := time.Now()
	resp, err := handle(ctx, req)
	var requests uint64
	switch resp := resp.(type) {
	case *kringv1.Response:
		requests = 1
	case *kringv1.ScanResponse:
		requests = survey.EquivalentRequests(resp)
	}
	if requests > 0 && err == nil && !guard.FromGateway(ctx) {
		h.observe(time.Since(began)/time.Duration(requests), requests)
	}
	return resp, err
}

// recordLatencyAndFailure counts an answered request: its latency if that is measured, and whether it failed because of this node.
func (n *Node) recordLatencyAndFailure(r *request) {
	if r.arrivedAt != 0 {
		now := n.cfg.Clock()
		n.latencies.observe(time.Duration(now-r.arrivedAt), 1)
		if r.directClientRequests > 0 {
			n.directClientLatencies.observe(time.Duration(now-r.arrivedAt), uint64(r.directClientRequests))
		}
		if r.mutation != nil && r.response.Code == 0 && r.mutation.entry.Attempt != 0 && !r.mutation.propose.Parked {
			n.overload.intake.Observe(time.Duration(now), time.Duration(now-r.arrivedAt), r.inFlightAtArrival)
		}
	}
	switch r.response.Code {
	case kverr.Unavailable:
		if r.response.RetryAfterMillis == 0 { // only a partition that is about to serve again allows a retry at once
			n.pauseRefusalCount.Add(1)
		} else {
			n.failureCount.Add(1)
		}
	case kverr.Internal, kverr.Busy, kverr.OutcomeUnknown, kverr.Deadline, kverr.DiskFull, kverr.Corrupt:
		n.failureCount.Add(1)
	default:
	}
}

func latencyBucket(micros uint64) int {
	if micros < bucketsPerPowerOfTwo {
		return int(micros)
	}
	power := bits.Len64(micros) - 4 // micros>>power is from bucketsPerPowerOfTwo to 2*bucketsPerPowerOfTwo-1
	return min((power+1)*bucketsPerPowerOfTwo+int(micros>>power)-bucketsPerPowerOfTwo, latencyBuckets-1)
}

// bucketUpperBound returns the upper bound of a bucket in microseconds.
func bucketUpperBound(bar int) uint64 {
	if bar < bucketsPerPowerOfTwo {
		return uint64(bar) + 1
	}
	return uint64(bar%bucketsPerPowerOfTwo+bucketsPerPowerOfTwo+1) << (bar/bucketsPerPowerOfTwo - 1)
}

// latencyWindow returns quantiles of the last seconds. Only the heartbeats use it.
type latencyWindow struct {
	lastSampleAt time.Time // time of the newest entry of totals
	totals       [][latencyBuckets]uint64
}

// quantiles returns the median and the 99th percentile in microseconds, or 0 if there were no requests.
func (w *latencyWindow) quantiles(of *latencyHistogram, now time.Time) (p50, p99 uint64) {
	var total [latencyBuckets]uint64
	for i := range total {
		total[i] = of.buckets[i].Load()
	}
	if len(w.totals) == 0 || now.Sub(w.lastSampleAt) >= time.Second {
		if len(w.totals) == latencyWindowSeconds {
			w.totals = append(w.totals[:0], w.totals[1:]...)
		}
		w.totals, w.lastSampleAt = append(w.totals, total), now
	}
	oldest, requests := &w.totals[0], uint64(0)
	for i := range total {
		requests += total[i] - oldest[i]
	}
	if requests == 0 {
		return 0, 0
	}
	below := uint64(0)
	for i := range total {
		below += total[i] - oldest[i]
		if p50 == 0 && below >= (requests+1)/2 {
			p50 = bucketUpperBound(i)
		}
		if below >= uint64(math.Ceil(float64(requests)*0.99)) {
			return p50, bucketUpperBound(i)
		}
	}
	return p50, p99
}
