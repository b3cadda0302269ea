package report

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/bench"
)

func TestPageHasTheVerdict(t *testing.T) {
	r := sample(t)
	r.Settings.Loop, r.Settings.Rate, r.Settings.Duration, r.Account.Held = "open", 1000, 3600, true
	page := write(t, Document{Result: r})
	assert.Contains(t, page, "1,000/s held")
	assert.Contains(t, page, `class="verdict"`)
	assert.NotContains(t, page, "interrupted")

	r.Account.Held, r.Interrupted, r.Elapsed, r.Notes = false, true, 100, []string{"events are missing"}
	r.Thresholds = []bench.Threshold{{Text: "3 failed, at most 0 allowed"}}
	page = write(t, Document{Result: r})
	for _, want := range []string{
		"1,000/s not held", "verdict failed", "interrupted after 100.0 s", "<title>3: the run was interrupted", "missed:</b> 3 failed", "events are missing",
	} {
		assert.Contains(t, page, want)
	}
	assert.Contains(t, write(t, Document{Sweep: &bench.SweepResult{Interrupted: true}}), "sweep was interrupted")
}
