package experiment

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSummary(t *testing.T) {
	run := func(failedInEtcd uint64) string {
		var log []string
		r, err := RunCompare(t.Context(), config(t, func(s System) (Turn, error) {
			f := &fakeTurn{system: s.Name, log: &log, guarantee: stated, perSecond: map[string]float64{Put64: 17_504, Get64: 134_257}}
			if s.Name == Etcd {
				f.perSecond, f.failed = map[string]float64{Put64: 996, Get64: 13_828}, failedInEtcd
			}
			return f, nil
		}, Put64, Get64))
		require.NoError(t, err)
		return r.Summary()
	}
	summary := run(0)
	assert.Contains(t, summary, "| writes | - | - | - | 18,000/s | 1,000/s |\n"+
		"| reads | - | - | - | 130,000/s | 14,000/s |\n")
	assert.Contains(t, summary, "| writes of 16 KiB | - | - | - | - | - |\n")
	assert.Contains(t, summary, "Medians of 3 rounds of 1 s")
	assert.Contains(t, run(1), "| writes | - | - | - | 18,000/s | - |\n")
}

func TestTwoRoundsAreNotCalledAMedian(t *testing.T) {
	r := &Compare{Rounds: 2}
	for _, text := range []string{r.Summary(), r.heading()} {
		assert.Contains(t, text, "Means of only 2 rounds")
		assert.NotContains(t, text, "Median")
	}
}
