package clientstats

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestLatenciesSurviveTheWayThroughANode(t *testing.T) {
	for micros := uint64(0); micros < 60_000_000; micros += 1 + micros/50 {
		var client, node Counter
		client.Observe(time.Duration(micros)*time.Microsecond, 2)
		client.Observe(NoLatency, 3)
		client.ObserveFailure()
		require.True(t, node.Add(client.Take(time.Second)))
		require.Zero(t, requests(client.Take(time.Second)))
		got := node.Take(time.Second)
		require.EqualValues(t, 5, requests(got))
		require.EqualValues(t, 1, got.GetFailed())
		require.GreaterOrEqual(t, got.GetUpperMicros()[0], micros)
		require.LessOrEqual(t, got.GetUpperMicros()[0], micros+micros/32)
	}
}

func FuzzAdd(f *testing.F) {
	for _, report := range []*kringv1.LatencyCounts{
		{UpperMicros: []uint64{1, 1 << 63}, Counts: []uint64{1, 2}, Untimed: 1},
		{UpperMicros: []uint64{1, 2}, Counts: []uint64{1}},
		{UpperMicros: []uint64{1}, Counts: []uint64{1 << 63}},
	} {
		encoded, err := proto.Marshal(report)
		require.NoError(f, err)
		f.Add(encoded)
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var report kringv1.LatencyCounts
		if proto.Unmarshal(encoded, &report) != nil {
			return
		}
		var c Counter
		want := uint64(0)
		if c.Add(&report) {
			want = requests(&report)
		}
		require.Equal(t, want, requests(c.Take(0)))
		require.LessOrEqual(t, want, uint64((buckets+1)*maxReportedCount))
	})
}

func requests(report *kringv1.LatencyCounts) uint64 {
	n := report.GetUntimed()
	for _, count := range report.GetCounts() {
		n += count
	}
	return n
}
