package bench

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// TestRecorderLosesNothing closes seconds while many workers record. Every operation must be in exactly one second.
func TestRecorderLosesNothing(t *testing.T) {
	r := newRecorder(time.Now())
	const workers, each = 16, 5000
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			for i := range each {
				e := opRecord{kind: Kind(i % int(kindCount)), endedAt: time.Time{}.Add(time.Duration(i) * time.Microsecond)}
				if i%10 == 0 {
					e.outcome, e.code = outcomeFailed, kverr.Busy
				}
				r.record(w, &e)
			}
		})
	}
	done := make(chan struct{})
	go func() { group.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		r.finishSecond(time.Now(), 0, 0)
	}
	var ops, failed uint64
	for _, s := range r.seconds {
		ops, failed = ops+s.Operations, failed+s.Errors["busy"]
	}
	assert.EqualValues(t, workers*each*9/10, ops)
	assert.EqualValues(t, workers*each/10, failed)
	assert.EqualValues(t, ops, r.total.mergedLatency().TotalCount())
	assert.EqualValues(t, workers*each, r.total.totalOps)
	assert.EqualValues(t, failed, r.total.failedLatency.TotalCount())
}

func TestHistogramKeepsThreeDigitsAndClamps(t *testing.T) {
	h := newHistogram()
	assert.Equal(t, Summary{}, h.summarize())
	for _, d := range []time.Duration{-time.Second, 0, time.Microsecond, 123456 * time.Microsecond, time.Hour} {
		h.record(d)
	}
	s := h.summarize()
	assert.EqualValues(t, 5, s.Count)
	assert.InEpsilon(t, float64(histogramHighest)/1e3, s.Max, 1e-3)
	assert.Zero(t, s.Min)
	random, all := rand.New(rand.NewPCG(1, 1)), newHistogram()
	for range 100_000 {
		all.record(time.Duration(random.IntN(1e9)))
	}
	s = all.summarize()
	assert.InEpsilon(t, 0.5e6, s.P50, 0.02)
	assert.InEpsilon(t, 0.99e6, s.P99, 0.005)
}

func TestHistogramTravels(t *testing.T) {
	a, b := newHistogram(), newHistogram()
	for i := range 1000 {
		a.record(time.Duration(i) * time.Microsecond)
		b.record(time.Duration(i) * time.Millisecond)
	}
	whole, err := a.summarizeWithHDR()
	require.NoError(t, err)
	decoded, err := decodeSummary(whole)
	require.NoError(t, err)
	assert.True(t, a.Equals(decoded.Histogram))
	decoded.merge(b)
	assert.EqualValues(t, 2000, decoded.TotalCount())
	_, err = decodeSummary(Summary{HDR: "no"})
	assert.Error(t, err)
}

// BenchmarkRecord measures the time that recording adds to an operation.
func BenchmarkRecord(b *testing.B) {
	r := newRecorder(time.Now())
	var workers sync.Mutex
	next := 0
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		workers.Lock()
		worker := next
		next++
		workers.Unlock()
		for p.Next() {
			r.record(worker, &opRecord{kind: OpGet, scheduledAt: r.measureStart, sentAt: r.measureStart, endedAt: r.measureStart.Add(100 * time.Microsecond)})
		}
	})
}
