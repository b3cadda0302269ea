package e2e

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/sheet"
)

// figureStandby measures a standby's catching up, its lag, and a planned switch under load. Each round has new clusters.
func figureStandby(t *testing.T) {
	length := setting(t, "KRING_FIGURES_CALM", 30*time.Second, time.ParseDuration)
	out := newFigures("standby", fmt.Sprintf("Writes of 100 bytes to random keys out of 10 million, for %s; %d callers for the capacity", length, callers))
	defer out.show(t)
	worst := standbyGoals{catchingUp: math.Inf(1)}
	for round := range setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi) {
		name := fmt.Sprint("round ", round+1)
		t.Run(name, func(t *testing.T) { out.column(name, measureStandby(t, length, &worst)...) })
	}
	if t.Failed() {
		return
	}
	atMost(t, out.name, "lag at half the source's capacity in seconds, p99", worst.lag.Seconds(), 4)
	sheet.Goal(t, out.name, "catching up, relative to the source's capacity", fmt.Sprintf("%.2f", worst.catchingUp), "> 1", worst.catchingUp > 1)
	atMost(t, out.name, "promotion in seconds", worst.promotion.Seconds(), 5)
	atMost(t, out.name, "planned switch in seconds", worst.plannedSwitch.Seconds(), 10)
}

// standbyGoals has the worst result for each goal.
type standbyGoals struct {
	lag, promotion, plannedSwitch time.Duration
	catchingUp                    float64
}

func measureStandby(t *testing.T, length time.Duration, worst *standbyGoals) []measure {
	request := local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1}
	p := startStandbyPair(t, startProcesses(t, request), startProcesses(t, request))
	target, err := bench.NewREST(bench.RESTConfig{Addresses: p.source.bases, Connections: 128})
	require.NoError(t, err)
	defer func() { require.NoError(t, target.Close()) }()
	mix, err := bench.NewMix(bench.MixConfig{Workload: "put", Keys: bench.Keys{Prefix: "k", Count: 10_000_000}, Distribution: bench.Uniform, Sizes: bench.FixedSize(100)})
	require.NoError(t, err)
	run := func(pace bench.Pace, length time.Duration) float64 {
		runner, err := bench.NewRunner(bench.Config{Target: target, Workload: mix, Pace: pace, Duration: length})
		if !assert.NoError(t, err) {
			return 0
		}
		result, err := runner.Run(t.Context())
		if !assert.NoError(t, err) {
			return 0
		}
		return result.Throughput
	}
	p.sync(t)

	require.NoError(t, p.follower.Signal(syscall.SIGSTOP))
	capacity := run(bench.Pace{Workers: callers}, length)
	resumed := time.Now()
	require.NoError(t, p.follower.Signal(syscall.SIGCONT))
	p.sync(t)
	catchingUp := capacity * length.Seconds() / time.Since(resumed).Seconds()

	probe := startLagProbe(t, p)
	reached := run(bench.Pace{Rate: capacity / 2}, length)
	lags := probe.lags()

	var load sync.WaitGroup
	load.Go(func() { run(bench.Pace{Rate: capacity / 2}, 3*time.Second) })
	letPass(t, 2*time.Second)
	p.source.ok(t, "readonly", "on")
	began := time.Now()
	p.standby.ok(t, "restore", p.target, "--promote", "--fail-on-gap")
	promotion := time.Since(began)
	_, err = p.standby.rest[0].Put(t.Context(), []byte("first"), nil, rest.PutOptions{})
	require.NoError(t, err)
	firstWrite := time.Now()
	load.Wait()
	p99, plannedSwitch := lags[len(lags)*99/100], firstWrite.Sub(probe.stop())
	*worst = standbyGoals{max(worst.lag, p99), max(worst.promotion, promotion), max(worst.plannedSwitch, plannedSwitch), min(worst.catchingUp, catchingUp/capacity)}
	return []measure{
		measured("capacity of the source, writes a second", "%.0f", capacity), measured("catching up, writes a second", "%.0f", catchingUp),
		measured("writes a second for the lag", "%.0f", reached),
		measured("lag, p50", "%s", rounded(lags[len(lags)/2])), measured("lag, p99", "%s", rounded(p99)),
		measured("promotion", "%s", rounded(promotion)), measured("planned switch", "%s", rounded(plannedSwitch)),
	}
}

// lagProbe writes the time to the source, and reads it at the standby.
type lagProbe struct {
	lags func() []time.Duration // ends the reads, and returns the sorted ages of their values
	stop func() time.Time       // ends the writes, and returns when the last acknowledged one began
}

func startLagProbe(t *testing.T, p *standbyPair) lagProbe {
	const every = 50 * time.Millisecond
	writing, stopWriting := context.WithCancel(t.Context())
	reading, stopReading := context.WithCancel(t.Context())
	var writer, reader sync.WaitGroup
	var last time.Time
	var lags []time.Duration
	writer.Go(func() {
		for backoff.Sleep(writing, every) {
			now := time.Now()
			if _, err := p.source.rest[0].Put(writing, []byte("time"), fmt.Append(nil, now.UnixNano()), rest.PutOptions{}); err == nil {
				last = now
			}
		}
	})
	reader.Go(func() {
		for written := time.Now().UnixNano(); backoff.Sleep(reading, every); {
			if value, err := p.standby.get(reading, 0, []byte("time")); err == nil {
				written, err = strconv.ParseInt(string(value), 10, 64)
				assert.NoError(t, err)
			}
			lags = append(lags, time.Since(time.Unix(0, written)))
		}
	})
	return lagProbe{
		lags: func() []time.Duration { stopReading(); reader.Wait(); return slices.Sorted(slices.Values(lags)) },
		stop: func() time.Time { stopWriting(); writer.Wait(); return last },
	}
}
