package scenarios

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

func TestFailureCountsForOneStep(t *testing.T) {
	var seconds []bench.Second
	for i, failed := range []uint64{1, 10, 100, 1000} {
		counts := map[string]uint64{"busy": failed}
		seconds = append(seconds, bench.Second{At: float64(i) + 1.003, Length: 1, Errors: counts})
	}
	first, second := Step{At: 1.001}, Step{At: 2.5}
	first.addSeconds(seconds, 2500*time.Millisecond)
	second.addSeconds(seconds, time.Minute)
	require.Equal(t, []uint64{10, 1100}, []uint64{first.Failed, second.Failed})
}
