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
	notHeld := func(r *Result) { r.Throughput, r.Account.Held = 90, false }
	for name, test := range map[string]struct {
		limits Thresholds
		change func(*Result)
		missed string
	}{
		"none":                {Thresholds{}, func(r *Result) { r.Interrupted, r.Throughput = true, 1 }, ""},
		"p99 at the limit":    {Thresholds{MaxP99: 50 * time.Millisecond}, same, ""},
		"p99 above it":        {Thresholds{MaxP99: 49 * time.Millisecond}, same, "p99 50ms, at most 49ms"},
		"no p99":              {Thresholds{MaxP99: time.Second}, func(r *Result) { r.Operations, r.Account.P99 = 0, nil }, "no operation succeeded"},
		"few answers":         {Thresholds{MaxP99: time.Hour}, func(r *Result) { r.Account.Unanswered, r.Account.P99 = 2, nil }, "2 of 100 operations got no answer"},
		"one failure allowed": {failed("1"), same, ""},
		"none allowed":        {failed("0"), same, "1 failed, at most 0"},
		"hanging":             {failed("1"), func(r *Result) { r.Account.Hanging = 2 }, "3 failed or missing (2 hanging)"},
		"never sent":          {failed("1%"), func(r *Result) { r.Account.Dropped = 1 }, "(1 never sent)"},
		"nothing ended":       {failed("0"), func(r *Result) { *r = Result{Account: &Account{}} }, "no operation has ended"},
		"share allowed":       {failed("1%"), same, ""},
		"share exceeded":      {failed("0.9%"), same, "1% failed"},
		"rate held":           {Thresholds{MinRate: 100}, same, ""},
		"rate not held":       {Thresholds{MinRate: 100}, notHeld, "90.0/s reached"},
		"lower rate reached":  {Thresholds{MinRate: 90}, notHeld, ""},
		"closed loop":         {Thresholds{MinRate: 100}, func(r *Result) { r.Settings.Rate = 0 }, "99.0/s reached"},
		"interrupted":         {failed("1"), func(r *Result) { r.Interrupted = true }, "interrupted"},
		"until interrupted":   {failed("1"), func(r *Result) { r.Interrupted, r.Settings.Duration = true, 0 }, ""},
		"in an outage":        {failed("1"), func(r *Result) { r.Interrupted, r.Settings.Duration, r.Account.Outage = true, 0, 6 }, "6.0 s without an answer"},
	} {
		r := &Result{
			Settings: Settings{Rate: 100, Duration: 1}, Operations: 99, Failed: 1, Throughput: 99, Latency: Summary{P99: 50_000},
			Account: &Account{Due: 100, Answered: 99, Failed: 1, P99: new(50_000.0), Held: true},
		}
		test.change(r)
		r.Thresholds = test.limits.evaluate(r)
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
