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

// Latencies are counted in microseconds. Each power of two has waitSteps bars, so that a bar's bounds are at most 12.5%
// apart.
const (
	waitSteps   = 8
	waitBars    = 28 * waitSteps // up to a minute and more
	waitSamples = 10             // seconds that the quantiles cover
)

// waits counts the latency of one request in each frame, without a lock. If a node is idle, every request has its own
// frame.
type waits struct {
	bars [waitBars]atomic.Uint64
}

func (w *waits) count(took time.Duration, requests uint64) {
	w.bars[waitBar(uint64(max(took.Microseconds(), 0)))].Add(requests)
}

// take returns the counts of the last period, and resets them. It returns nil if there are none.
func (w *waits) take(period time.Duration) *kringv1.LatencyCounts {
	counts := &kringv1.LatencyCounts{OverMillis: uint64(max(period.Milliseconds(), 0))}
	for i := range w.bars {
		if n := w.bars[i].Swap(0); n > 0 {
			counts.UpperMicros, counts.Counts = append(counts.UpperMicros, waitAbove(i)), append(counts.Counts, n)
		}
	}
	if len(counts.Counts) == 0 {
		return nil
	}
	return counts
}

// measureCalls counts the latency of the unary calls with which Go clients read and write. A large listing counts as several requests, as
// in the meter of load, and each of them has its part of the time.
func (w *waits) measureCalls(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	began := time.Now()
	resp, err := handle(ctx, req)
	var requests uint64
	switch resp := resp.(type) {
	case *kringv1.Response:
		requests = 1
	case *kringv1.ScanResponse:
		requests = survey.RequestsOf(resp)
	}
	if requests > 0 && err == nil && !guard.FromGateway(ctx) {
		w.count(time.Since(began)/time.Duration(requests), requests)
	}
	return resp, err
}

// measure counts an answered request: its latency if that is measured, and whether it failed because of this node.
func (n *Node) measure(r *request) {
	if r.arrived != 0 {
		now := n.cfg.Clock()
		n.waits.count(time.Duration(now-r.arrived), 1)
		if r.direct > 0 {
			n.directWaits.count(time.Duration(now-r.arrived), uint64(r.direct))
		}
		if r.mutation != nil && r.response.Code == 0 {
			n.overload.backlog.Observe(time.Duration(now), time.Duration(now-r.arrived), r.ahead)
		}
	}
	switch r.response.Code {
	case kverr.Internal, kverr.Busy, kverr.Unavailable, kverr.OutcomeUnknown, kverr.Deadline, kverr.DiskFull, kverr.Corrupt:
		n.failures.Add(1)
	default:
	}
}

func waitBar(micros uint64) int {
	if micros < waitSteps {
		return int(micros)
	}
	power := bits.Len64(micros) - 4 // micros>>power is from waitSteps to 2*waitSteps-1
	return min((power+1)*waitSteps+int(micros>>power)-waitSteps, waitBars-1)
}

// waitAbove returns the upper bound of a bar in microseconds.
func waitAbove(bar int) uint64 {
	if bar < waitSteps {
		return uint64(bar) + 1
	}
	return uint64(bar%waitSteps+waitSteps+1) << (bar/waitSteps - 1)
}

// waitWindow returns quantiles of the last seconds. Only the heartbeats use it.
type waitWindow struct {
	at     time.Time // of the newest entry of totals
	totals [][waitBars]uint64
}

// quantiles returns the median and the 99th percentile in microseconds, or 0 if there were no requests.
func (w *waitWindow) quantiles(of *waits, now time.Time) (p50, p99 uint64) {
	var total [waitBars]uint64
	for i := range total {
		total[i] = of.bars[i].Load()
	}
	if len(w.totals) == 0 || now.Sub(w.at) >= time.Second {
		if len(w.totals) == waitSamples {
			w.totals = append(w.totals[:0], w.totals[1:]...)
		}
		w.totals, w.at = append(w.totals, total), now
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
			p50 = waitAbove(i)
		}
		if below >= uint64(math.Ceil(float64(requests)*0.99)) {
			return p50, waitAbove(i)
		}
	}
	return p50, p99
}
