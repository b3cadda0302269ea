package bench

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestThresholds(t *testing.T) {
	failed := func(text string) Thresholds {
		limit, err := ParseFailureLimit(text)
		require.NoError(t, err)
		return Thresholds{MaxFailed: limit}
	}
	same := func(*Result) {}
	for name, test := range map[string]struct {
		limits Thresholds
		change func(*Result)
		missed string
	}{
		"none":                {Thresholds{}, func(r *Result) { r.Interrupted, r.Throughput = true, 1 }, ""},
		"p99 at the limit":    {Thresholds{MaxP99: 50 * time.Millisecond}, same, ""},
		"p99 above it":        {Thresholds{MaxP99: 49 * time.Millisecond}, same, "p99 50ms, at most 49ms"},
		"no p99":              {Thresholds{MaxP99: time.Second}, func(r *Result) { r.Operations, r.Latency = 0, Summary{} }, "no operation succeeded"},
		"one failure allowed": {failed("1"), same, ""},
		"none allowed":        {failed("0"), same, "1 failed, at most 0"},
		"share allowed":       {failed("1%"), same, ""},
		"share exceeded":      {failed("0.9%"), same, "1% failed"},
		"rate held":           {Thresholds{MinRate: 100}, same, ""},
		"last ones in flight": {Thresholds{MinRate: 100}, func(r *Result) { r.Throughput = 96 }, ""},
		"rate not held":       {Thresholds{MinRate: 100}, func(r *Result) { r.Throughput = 90 }, "90.0/s reached"},
		"failures count":      {Thresholds{MinRate: 100}, func(r *Result) { r.Throughput, r.Failed = 96, 4 }, "96.0/s reached"},
		"closed loop":         {Thresholds{MinRate: 100}, func(r *Result) { r.Settings.Rate = 0 }, "99.0/s reached"},
		"interrupted":         {failed("1"), func(r *Result) { r.Interrupted = true }, "interrupted"},
		"until interrupted":   {failed("1"), func(r *Result) { r.Interrupted, r.Settings.Duration = true, 0 }, ""},
	} {
		r := &Result{
			Settings: Settings{Rate: 100, Duration: 1}, Generator: Generator{Scheduled: 100},
			Operations: 99, Failed: 1, Throughput: 99, Latency: Summary{P50: 30_000, P99: 50_000},
		}
		test.change(r)
		r.Thresholds = test.limits.judge(r)
		if test.missed == "" {
			assert.NoError(t, r.Missed(), name)
		} else {
			assert.ErrorContains(t, r.Missed(), test.missed, name)
		}
	}
	for _, text := range []string{"", "%", "-1", "0.5", "101%", "NaN", "Inf", "few"} {
		_, err := ParseFailureLimit(text)
		assert.Error(t, err, text)
	}
}
