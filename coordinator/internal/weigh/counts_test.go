package weigh

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestAnAnswerSoonAfterALateOneInflatesNoRate(t *testing.T) {
	var counts RequestCounts
	start := time.Unix(1000, 0)
	// rate returns the load of a partition in the sample with that number, from an answer with that delay.
	rate := func(number int, delay time.Duration, requests uint64) float64 {
		sample, began := NewSample(1), start.Add(time.Duration(number)*SampleInterval)
		answer := &kringv1.CopySizes{
			LoadedPartitions: []uint32{0}, Loads: []uint64{requests}, NearLoads: []uint64{requests},
		}
		counts.Add("n1", answer, &sample, began, began.Add(delay))
		require.InDelta(t, sample.Load[0], sample.NearReads["n1"], 0.001)
		return sample.Load[0]
	}
	require.InDelta(t, 1, rate(0, 0, 7), 0.001)
	require.InDelta(t, 13/13.9, rate(1, 6900*time.Millisecond, 13), 0.001)
	require.InDelta(t, 14/14.1, rate(2, 100*time.Millisecond, 1), 0.001, "one request in 200 ms")
	require.InDelta(t, 100, rate(3, 100*time.Millisecond, 700), 0.001, "a whole period shows a new load at once")
}
