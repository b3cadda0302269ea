package weigh

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func cluster(t *testing.T, nodes int) *ring.Table {
	table := &ring.Table{Settings: ring.Settings{ClusterID: "c", Partitions: 1024, Replicas: 3, MinInSync: 2}}
	for i := range nodes {
		table = table.WithMember(1, ring.Member{Node: ring.NodeID(fmt.Sprint("n", i)), Store: 1, State: ring.MemberUp})
	}
	var err error
	table.Partitions, err = ring.Initial(table.Settings, table.Members)
	require.NoError(t, err)
	return table
}

// rates returns the load of each partition for 100,000 keys with a Zipf exponent.
func rates(total, exponent float64) []float64 {
	load, sum := make([]float64, 1024), 0.0
	for rank := range 100_000 {
		weight := math.Pow(float64(rank+1), -exponent)
		load[ring.PartitionOf(fmt.Append(nil, "user", rank), 1024)] += weight
		sum += weight
	}
	for i := range load {
		load[i] *= total / sum
	}
	return load
}

// decisions returns when new weights are decided in half an hour of noisy samples, and the last ones.
func decisions(table *ring.Table, load []float64, seed uint64) (at []time.Duration, stored *kringv1.Weights) {
	var w Weigher
	random := rand.New(rand.NewPCG(seed, 1))
	for elapsed := SampleInterval; elapsed < 30*time.Minute; elapsed += SampleInterval {
		sample := NewSample(len(load))
		for i, rate := range load {
			sample.Load[i] = max(rate+random.NormFloat64()*math.Sqrt(rate/SampleInterval.Seconds()), 0)
		}
		if next := w.Observe(table, stored, &sample, time.Unix(1e9, 0).Add(elapsed)); next != nil {
			at, stored = append(at, elapsed), next
		}
	}
	return at, stored
}

func TestNoiseDecidesNothing(t *testing.T) {
	table := cluster(t, 12)
	for _, total := range []float64{0, 30, 1500, 100_000} {
		at, _ := decisions(table, rates(total, 0), 1)
		require.Empty(t, at, "even keys at %.0f requests a second", total)
	}
	at, _ := decisions(table, rates(100, 0.99), 1)
	require.Empty(t, at, "a small difference is left alone")
}

func TestSteadySkewIsWeighedOnce(t *testing.T) {
	slowtest.Mark(t)
	table := cluster(t, 12)
	for seed, total := range []float64{700, 1500, 1500, 5000, 100_000} {
		load := rates(total, 0.99)
		at, stored := decisions(table, load, uint64(seed))
		require.Equal(t, []time.Duration{6 * SampleInterval}, at, "%.0f requests a second", total)
		hottest := stored.GetLoad().GetPartitions()[0]
		require.InEpsilon(t, load[hottest]/total*ring.WholeWeight, stored.GetLoad().GetWeights()[0], 0.15)
		require.Less(t, len(stored.GetLoad().GetPartitions()), 200)
	}
}

func TestLargerCopiesMoveForLoadThatHasLastedLonger(t *testing.T) {
	set := time.Unix(1e9, 0)
	stored := &kringv1.Weights{Load: &kringv1.Skew{Partitions: []uint32{1}, Weights: []uint32{5000}, SetUnixMillis: set.UnixMilli()}}
	for age, mib := range map[time.Duration]uint64{-time.Hour: 16, 0: 16, time.Minute: 64, time.Hour: 1024} {
		require.Equal(t, mib<<20, ForPlan(stored, set.Add(age)).MovableBytes, age)
	}
	require.Zero(t, ForPlan(nil, set))
}

func TestBalanceAddsUpByNode(t *testing.T) {
	table, sample := cluster(t, 3), NewSample(1024)
	sample.Load[5], sample.Bytes[5], sample.Bytes[6] = 90, 1000, 200
	stored := &kringv1.Weights{Load: &kringv1.Skew{Partitions: []uint32{5}}, Bytes: &kringv1.Skew{Partitions: []uint32{5, 6}}}
	primary := table.Partitions[5].Primary.Node
	b := Balance(table, stored, &sample, []ring.NodeTarget{{Node: primary, LoadShare: 0.5, BytesShare: 1}})
	n := b.GetNodes()[primary[1]-'0']
	require.Equal(t, []float64{90, 45, 1200, 1200}, []float64{n.GetLoad(), n.GetLoadShare(), float64(n.GetBytes()), float64(n.GetBytesShare())})
	require.Len(t, b.GetHeavy(), 2)
	require.True(t, b.GetHeavy()[0].GetHot() && b.GetHeavy()[0].GetLarge() && !b.GetHeavy()[1].GetHot())
}

func TestNearReadsAreLoadOfTheirNode(t *testing.T) {
	table, sample := cluster(t, 3), NewSample(1024)
	sample.Load, sample.NearReads["n0"], sample.NearReads["n2"] = rates(300, 0), 300, 50
	b := Balance(table, nil, &sample, []ring.NodeTarget{{Node: "n0", LoadShare: 0.5}, {Node: "n1", LoadShare: 0.5}, {Node: "n2"}})
	require.InDelta(t, 400, b.GetNodes()[0].GetLoad(), 10)
	require.InDelta(t, 300, b.GetNodes()[0].GetLoadShare(), 0.01, "n2 should be no primary, so its reads are not shared")
	require.InDelta(t, 650, b.GetLoad(), 0.01)

	var w Weigher
	var next *kringv1.Weights
	for range numWindows + 1 {
		next = w.Observe(table, nil, &sample, time.Unix(1e9, 0))
	}
	require.Equal(t, []string{"n0", "n2"}, next.GetLoad().GetNearNodes())
	events := Explain(&kringv1.Weights{Load: &kringv1.Skew{Partitions: []uint32{9, 8, 7, 6}}}, b, &sample)
	require.Len(t, events, 1)
	require.Regexp(t, `^n0 has 1.3\d times its share of the requests, and 7\d% of them are near reads; hottest partitions: 9 8 7$`, events[0].GetText())
}

func TestBytesThatGrowInProportionAreWeighedAgain(t *testing.T) {
	var w Weigher
	var stored *kringv1.Weights
	table, now, leasts := cluster(t, 6), time.Unix(1e9, 0), []uint32{}
	for _, total := range []float64{100 << 20, 1 << 30, 10 << 30} {
		sample := NewSample(1024)
		sample.Bytes = rates(total/2, 0)
		sample.Bytes[5] = total / 2
		for range 50 {
			now = now.Add(SampleInterval)
			if next := w.Observe(table, stored, &sample, now); next != nil {
				stored, leasts = next, append(leasts, next.GetBytes().GetLeast())
			}
		}
	}
	require.InEpsilonSlice(t, []uint32{320_000, 31_250}, leasts, 0.01)
}
