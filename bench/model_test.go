package bench_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
)

// world is a run and the server that it loads. Times count from the beginning of the warm-up.
type world struct {
	seed                  uint64
	pace                  bench.Pace
	warmUp, duration      time.Duration // duration 0: until stop
	stop                  time.Duration // time of the interruption
	delay, jitter         time.Duration // properties of the link
	each                  time.Duration // the server does one request at a time, for this long
	stallFrom, stallUntil time.Duration
	timeout               time.Duration
	errors                float64 // share
	maxP99                time.Duration
	maxFailed             int
	minRate               float64
}

const never = time.Hour

func newWorld(seed uint64) *world {
	random := rand.New(rand.NewPCG(seed, 0))
	between := func(least, most float64) float64 { return least * math.Pow(most/least, random.Float64()) }
	seconds := func(least, most float64) time.Duration { return time.Duration(between(least, most) * 1e9) }
	sometimes := func(n int, d time.Duration) time.Duration {
		if random.IntN(n) > 0 {
			return 0
		}
		return d
	}
	rate, length := between(20, 200), seconds(1, 4)
	w := &world{
		seed: seed, pace: bench.Pace{Rate: rate, Workers: int(between(4, 400)), MaxLag: seconds(0.2, 10)},
		warmUp: sometimes(2, seconds(0.1, 1.5)), duration: length, stop: never, delay: seconds(0.001, 0.5), timeout: seconds(1, 20),
		each: seconds(0.02/rate, 3/rate), maxP99: seconds(0.05, 5), maxFailed: random.IntN(3) * 10, minRate: rate * min(1, between(0.5, 2)),
	}
	w.jitter = sometimes(2, time.Duration(random.Float64()*float64(w.delay))) + time.Microsecond // no two answers come at one moment
	w.stallFrom = time.Duration(random.Float64() * float64(w.warmUp+length))
	w.stallUntil = w.stallFrom + sometimes(2, seconds(0.1, 20))
	if random.IntN(4) == 0 {
		w.errors = between(0.002, 0.3)
	}
	if random.IntN(5) == 0 {
		w.pace, w.delay = bench.Pace{Workers: 1 + random.IntN(12)}, w.delay+20*time.Millisecond
	}
	switch random.IntN(4) {
	case 0:
		w.duration, w.stop = 0, w.warmUp+length
	case 1:
		w.stop = time.Duration(random.Float64() * 1.3 * float64(w.warmUp+length))
	}
	if whole := *w; w.duration > 0 { // a run that has finished sees no interruption
		whole.stop = never
		if !slices.ContainsFunc(whole.requests(), func(q request) bool { return q.end >= w.stop }) {
			return &whole
		}
	}
	return w
}

// server is the model of a cluster behind a link.
type server struct {
	*bench.Memory
	*world
	born   time.Time
	mu     sync.Mutex
	random *rand.Rand
	free   time.Duration
}

func (w *world) newServer() *server {
	return &server{Memory: bench.NewMemory(), world: w, born: time.Now(), random: rand.New(rand.NewPCG(w.seed, 1))}
}

// answer returns when and how a request ends.
func (s *server) answer(sent time.Duration) (time.Duration, kverr.Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = max(s.free, sent)
	if s.free >= s.stallFrom && s.free < s.stallUntil {
		s.free = s.stallUntil
	}
	s.free += s.each
	end := s.free + s.delay + time.Duration(s.random.Int64N(int64(s.jitter)))
	switch {
	case end > sent+s.timeout:
		return sent + s.timeout, kverr.Deadline
	case s.random.Float64() < s.errors:
		return end, kverr.DiskFull
	}
	return end, 0
}

func (s *server) Put(ctx context.Context, _, _ []byte) (uint64, error) {
	end, code := s.answer(time.Since(s.born))
	select {
	case <-ctx.Done():
		return 0, kverr.As(ctx.Err())
	case <-time.After(end - time.Since(s.born)):
	}
	if code != 0 {
		return 0, kverr.New(code, "")
	}
	return 1, nil
}

// request is one operation of the model. Without an end before the interruption, it is still waiting.
type request struct {
	due, end      time.Duration
	sent, skipped bool
	code          kverr.Code
}

// until returns the time from which nothing is due.
func (w *world) until() time.Duration {
	if w.duration == 0 {
		return w.stop
	}
	return min(w.warmUp+w.duration, w.stop)
}

// requests computes every operation of the run, without goroutines and clocks.
func (w *world) requests() (all []request) {
	s, free := w.newServer(), make([]time.Duration, w.pace.Workers)
	for n := 0.0; ; n++ {
		worker := slices.Index(free, slices.Min(free))
		q := request{due: free[worker]}
		if w.pace.Open() {
			q.due = time.Duration(math.Round(n / w.pace.Rate * 1e9))
		}
		switch at := max(q.due, free[worker]); {
		case q.due >= w.until():
			return all
		case at >= w.until():
		case at-q.due > w.pace.MaxLag:
			q.skipped = true
		default:
			q.end, q.code = s.answer(at)
			q.sent, free[worker] = true, q.end
		}
		all = append(all, q)
	}
}

func (w *world) answered(q request) bool { return q.sent && q.end < w.stop && q.code == 0 }

func quantile(of []time.Duration, q float64) time.Duration {
	if len(of) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(of))[max(1, int(q*float64(len(of))+0.5))-1]
}

// truth is what a run must report.
type truth struct {
	latencies               []time.Duration // answered operations only
	failed, waiting, unsent uint64
	rate                    float64
	held                    bool
}

func (w *world) truth(all []request) (t truth) {
	length, part := max(0, w.until()-w.warmUp), 100*time.Millisecond
	if w.duration > 0 {
		part = min(part, w.duration/100)
	}
	opening := max(part, min(length/10, 10*part).Truncate(part))
	usual, shortest := time.Duration(0), never
	for _, q := range slices.DeleteFunc(slices.Clone(all), func(q request) bool { return !w.answered(q) }) {
		latency := q.end - q.due
		shortest = min(shortest, latency)
		if q.due >= w.warmUp && q.due < w.warmUp+opening && (w.duration == 0 || latency <= w.duration/2) {
			usual = max(usual, min(latency, length/2))
		}
	}
	from := max(w.warmUp, min(shortest, usual))
	to := min(from+length, w.stop)
	var inTime, evaluated float64
	for _, q := range all {
		if w.answered(q) && q.end >= from && q.end < to {
			t.rate += 1 / (to - from).Seconds()
		}
		switch {
		case q.due < w.warmUp:
			continue
		case !q.sent:
			t.unsent++
		case q.end >= w.stop:
			t.waiting++
			if w.stop-q.due <= usual {
				continue
			}
		case q.code != 0:
			t.failed++
		default:
			t.latencies = append(t.latencies, q.end-q.due)
			if q.end < w.until() || q.end-q.due <= usual+length/50 {
				inTime++
			}
		}
		evaluated++
	}
	t.held = !w.pace.Open()
	if !t.held && inTime/max(evaluated, 1) >= 0.98 {
		t.held, t.rate = true, w.pace.Rate*inTime/evaluated
	}
	return t
}

// verdicts returns which thresholds are met. blur multiplies the times that the run takes from a histogram.
func (w *world) verdicts(all []request, t truth, blur float64) map[string]bool {
	blurred := func(d time.Duration) time.Duration { return time.Duration(blur * float64(d)) }
	hangs, last := blurred(quantile(t.latencies, 0.5))+time.Second, w.until()-min(100*time.Millisecond, (w.until()-w.warmUp)/50)
	backlog := slices.ContainsFunc(all, func(q request) bool { return !q.sent && !q.skipped && q.due >= w.warmUp && q.due < last })
	var times []time.Duration
	lost := 0
	for _, q := range all {
		switch {
		case q.due < w.warmUp, !q.sent && !q.skipped && !backlog:
		case !q.sent, q.end >= w.stop && w.stop-q.due > hangs, q.end < w.stop && q.code == kverr.Deadline:
			times, lost = append(times, never), lost+1
		case q.end < w.stop && q.code != 0:
			times, lost = append(times, q.end-q.due), lost+1
		default:
			times = append(times, min(q.end, w.stop)-q.due)
		}
	}
	return map[string]bool{
		"max_p99":    len(t.latencies) > 0 && blurred(max(quantile(times, 0.99), quantile(t.latencies, 0.99))) <= w.maxP99,
		"max_failed": lost+len(t.latencies) > 0 && lost <= w.maxFailed,
		"min_rate":   w.pace.Open() && t.held || t.rate >= w.minRate,
	}
}

func (w *world) run(t *testing.T) (r *bench.Result) {
	limit, err := bench.ParseFailureLimit(fmt.Sprint(w.maxFailed))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), w.stop)
		defer cancel()
		r = run(ctx, t, bench.Config{
			Target: w.newServer(), Pace: w.pace, WarmUp: w.warmUp, Duration: w.duration,
			Thresholds: bench.Thresholds{MaxP99: w.maxP99, MaxFailed: limit, MinRate: w.minRate},
		})
	})
	return r
}

// TestRunEqualsItsModel runs the real runner in virtual time against random servers. A model computes each request on its own.
func TestRunEqualsItsModel(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 1, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(seed)
			t.Logf("%+v", *w)
			all := w.requests()
			r, want := w.run(t), w.truth(all)
			require.Equal(t, []uint64{uint64(len(want.latencies)), want.failed, want.waiting, want.unsent},
				[]uint64{r.Operations, r.Failed, r.CutOff, r.Generator.Skipped + r.Generator.Unsent}, "answered, failed, waiting, unsent")
			for q, got := range map[float64]float64{0.5: r.Latency.P50, 0.99: r.Latency.P99} {
				us := float64(quantile(want.latencies, q)) / 1e3
				require.InDelta(t, us, got, 1+us/1000, "quantile %g", q)
			}
			w.requirePhysics(t, r)
			require.Equal(t, want.held, r.Held(), r.Verdict())
			require.InDelta(t, want.rate, r.Throughput, 1e-6)
			low, high := w.verdicts(all, want, 0.998), w.verdicts(all, want, 1.002)
			for _, threshold := range r.Thresholds[:3] {
				require.Contains(t, []bool{low[threshold.Name], high[threshold.Name]}, threshold.Met, threshold.Text)
			}
		})
	}
}

// requirePhysics checks what follows from the server alone, however a run treats its borders.
func (w *world) requirePhysics(t *testing.T, r *bench.Result) {
	length, slowest := w.until()-w.warmUp, w.each+w.delay+w.jitter
	if !w.pace.Open() || length < time.Second {
		return
	}
	load, stalls := w.pace.Rate*w.each.Seconds(), w.stallUntil > w.stallFrom
	calm := !stalls && w.errors == 0 && slowest < min(length/2, w.timeout)
	switch {
	case calm && load < 1 && w.pace.Rate*slowest.Seconds() < float64(w.pace.Workers) && w.jitter < length/50 && w.stop == never:
		require.True(t, r.Held(), "the server keeps up: %s", r.Verdict())
		require.InEpsilon(t, w.pace.Rate, r.Throughput, 1e-9)
	case calm && load > 1.3 && w.jitter < length/50:
		require.False(t, r.Held(), "the server is overloaded: %s", r.Verdict())
		if busy := time.Duration(w.pace.Workers) * w.each; busy > 2*slowest && r.Failed == 0 && w.timeout > w.until() && w.warmUp > slowest {
			require.InDelta(t, 1/w.each.Seconds(), r.Throughput, 2/length.Seconds(), "the rate is the capacity")
		}
	case stalls && w.stallUntil > w.until()+slowest && w.stallFrom < w.until()-max(length/2, slowest+1500*time.Millisecond) && load < 1:
		require.Error(t, r.Missed(), "the run ends in an outage")
	}
}
