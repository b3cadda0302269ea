package core

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kringdb/kring/internal/clientstats"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Latencies are stored in microseconds with two significant digits. A latency above a minute counts as a minute.
const (
	maxLatencyMicros = int64(time.Minute / time.Microsecond)
	latencyDigits    = 2
	latencyShards    = 8
	// latencyRetention is how long latencies from unanswered heartbeats are kept. The coordinators need recent latencies
	// only.
	latencyRetention = 10 * time.Second
)

// NoLatency is the latency of a request that did not ask the cluster, or that has waited for other clients.
const NoLatency = clientstats.NoLatency

// ObserveLatency records one answered request for keys, for the figures about clients and for the throttle of moves.
// Frontends call it once for each such request, and never for probes or the calls of operators. took runs from the end
// of the request to the start of the answer. failed means that the fault is not the client's.
func (c *Core) ObserveLatency(took time.Duration, failed bool) {
	if took == NoLatency {
		c.latencies.untimed.Add(1)
	} else {
		c.latencies.record(rand.Uint64(), took)
	}
	if failed {
		c.latencies.failures.Add(1)
	}
}

// ObserveLateFailure records that a request has failed after ObserveLatency, when its answer had begun.
func ObserveLateFailure(c *Core) { c.latencies.failures.Add(1) }

func newLatencyHistogram() *hdr.Histogram { return hdr.New(1, maxLatencyMicros, latencyDigits) }

// latencies counts client latencies for the heartbeats: the time until the first byte of an answer about a value.
// Requests use random shards, so that they seldom wait for one another.
type latencies struct {
	shards   [latencyShards]latencyShard
	failures atomic.Uint64 // requests that failed through no fault of the client
	untimed  atomic.Uint64 // requests with NoLatency

	// Used only by the heartbeats.
	spareHistogram  *hdr.Histogram // empty; replaces the histogram of a shard
	pending         *hdr.Histogram // taken from the shards since the last heartbeat that was answered
	pendingFailures uint64         // taken from failures, likewise
	pendingUntimed  uint64         // taken from untimed, likewise
	pendingSince    time.Time      // the time when that heartbeat was sent
	lastCollected   time.Time
}

type latencyShard struct {
	mu        sync.Mutex
	histogram *hdr.Histogram // guarded by mu
	_         [64]byte       // keeps the lock of the next shard off this cache line
}

func newLatencies(now time.Time) *latencies {
	l := &latencies{spareHistogram: newLatencyHistogram(), pending: newLatencyHistogram(), pendingSince: now}
	for i := range l.shards {
		l.shards[i].histogram = newLatencyHistogram()
	}
	return l
}

// record counts one request. number selects the shard.
func (l *latencies) record(number uint64, took time.Duration) {
	micros := min(max(took.Microseconds(), 0), maxLatencyMicros)
	s := &l.shards[number%latencyShards]
	s.mu.Lock()
	_ = s.histogram.RecordValue(micros) // always in range
	s.mu.Unlock()
}

// collectPending returns all latencies since the last answered heartbeat. If that was more than latencyRetention ago,
// it drops them and returns nil.
func (l *latencies) collectPending(now time.Time) *kringv1.LatencyCounts {
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		taken := s.histogram
		s.histogram = l.spareHistogram
		s.mu.Unlock()
		if taken.TotalCount() > 0 { // an idle gateway need not clear its memory
			_ = l.pending.Merge(taken) // all histograms have the same range, so nothing is dropped
			taken.Reset()
		}
		l.spareHistogram = taken
	}
	l.pendingFailures += l.failures.Swap(0)
	l.pendingUntimed += l.untimed.Swap(0)
	l.lastCollected = now
	over := now.Sub(l.pendingSince)
	if over > latencyRetention {
		l.clearPending()
		return nil
	}
	counts := &kringv1.LatencyCounts{
		OverMillis: uint64(max(over.Milliseconds(), 0)), Failed: l.pendingFailures, Untimed: l.pendingUntimed,
	}
	if l.pending.TotalCount() == 0 { // Distribution allocates all bars, also the empty ones
		return counts
	}
	for _, bar := range l.pending.Distribution() {
		if bar.Count > 0 {
			counts.UpperMicros = append(counts.UpperMicros, uint64(bar.To))
			counts.Counts = append(counts.Counts, uint64(bar.Count))
		}
	}
	return counts
}

// clearPending drops the latencies that collectPending returned, because a coordinator has received them.
func (l *latencies) clearPending() {
	l.pending.Reset()
	l.pendingFailures, l.pendingUntimed = 0, 0
	l.pendingSince = l.lastCollected
}
