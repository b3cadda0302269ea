package bench

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAnyShareOfReads(t *testing.T) {
	for text, want := range map[string]int{"80%": 8000, "0.25": 2500, "0": 0, "100%": 10_000} {
		m, reads := mixOf(t, "reads:"+text, 10, 16), 0
		source := m.Source()
		for n := range uint64(10_000) {
			var op Operation
			source.Next(n, &op)
			if op.Kind == OpGet {
				reads++
			}
		}
		assert.InDelta(t, want, reads, 200, text)
		assert.Equal(t, want > 0, m.Reads(), text)
		assert.Equal(t, want < 10_000, m.Writes(), text)
	}
	for _, text := range []string{"", "80", "-1%", "nan"} {
		_, err := NewMix(MixConfig{Workload: "reads:" + text, Keys: Keys{Count: 10}})
		assert.ErrorContains(t, err, "share of reads", text)
	}
}
