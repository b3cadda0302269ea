package ring

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// skewOf returns the weights of the partitions with more than twice the mean of these amounts.
func skewOf(amounts []float64) (s Skew) {
	sum := 0.0
	for _, a := range amounts {
		sum += a
	}
	for id, a := range amounts {
		if a > 2*sum/float64(len(amounts)) {
			s.Heavy = append(s.Heavy, Heavy{PartitionID(id), uint32(a / sum * WholeWeight)})
		}
	}
	return s
}

// zipf returns the requests of each partition for 100,000 keys, as in YCSB.
func zipf(partitions uint32) []float64 {
	amounts := make([]float64, partitions)
	for rank := range 100_000 {
		amounts[PartitionOf(fmt.Append(nil, "user", rank), partitions)] += math.Pow(float64(rank+1), -0.99)
	}
	return amounts
}

// worst returns the amount of the fullest node against the mean of members. nodesOf returns the nodes on which a partition counts.
func worst(table *Table, members []Member, amounts []float64, nodesOf func(*Partition) []Replica) float64 {
	sums := map[NodeID]int{}
	for i := range table.Partitions {
		for _, r := range nodesOf(&table.Partitions[i]) {
			sums[r.Node] += int(amounts[i] * 1e6)
		}
	}
	return spread(sums, members)
}

func primaryOf(p *Partition) []Replica { return []Replica{p.Primary} }
func copiesOf(p *Partition) []Replica  { return p.InSync }

// heavyWhere returns amounts of 1 for the first count partitions that are chosen, and of rest for the others.
func heavyWhere(table *Table, count int, rest float64, chosen func(*Partition) bool) []float64 {
	amounts := slices.Repeat([]float64{rest}, len(table.Partitions))
	for i := range table.Partitions {
		if count > 0 && chosen(&table.Partitions[i]) {
			amounts[i], count = 1, count-1
		}
	}
	return amounts
}

func handovers(before, after *Table) (count int) {
	for i := range before.Partitions {
		count += oneIf(before.Partitions[i].Primary != after.Partitions[i].Primary)
	}
	return count
}

func TestPrimariesFollowZipfKeys(t *testing.T) {
	load := zipf(1024)
	for nodes, most := range map[int]float64{3: 1.07, 6: 1.1, 12: 1.15, 24: 1.95} {
		before := formed(t, testSettings(1024, 3), testMembers(nodes))
		after, moved := settle(t, before, PlanOptions{Weights: Weights{Load: skewOf(load)}}, 5)
		t.Logf("%d nodes: from %.2f to %.2f with %d handovers", nodes, worst(before, before.Members, load, primaryOf),
			worst(after, after.Members, load, primaryOf), handovers(before, after))
		require.LessOrEqual(t, worst(after, after.Members, load, primaryOf), most, "%d nodes", nodes)
		require.LessOrEqual(t, handovers(before, after), 9*nodes+10)
		require.Zero(t, moved)
	}
}

func TestHotTagsSpreadOverAllNodes(t *testing.T) {
	formedOf6 := formed(t, testSettings(1024, 3), testMembers(6))
	onN1 := func(p *Partition) bool { return p.Primary.Node == "n1" }
	withoutN6 := func(p *Partition) bool { return onN1(p) && !holdsNode(p.InSync, "n6") }
	for name, test := range map[string]struct {
		chosen       func(*Partition) bool
		movableBytes uint64
		worst        float64
		moved        int
	}{
		"by handovers":              {onN1, 0, 1, 0},
		"a node without a copy":     {withoutN6, 1 << 20, 1, 1},
		"copies that are too large": {withoutN6, 1 << 10, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			load := heavyWhere(formedOf6, 6, 0, test.chosen)
			after, moved := settle(t, formedOf6, PlanOptions{
				Weights: Weights{Load: skewOf(load), MovableBytes: test.movableBytes},
				Rooms:   map[NodeID]Room{"n1": {1 << 40, 1 << 40}}, Bytes: func(PartitionID) uint64 { return 1 << 20 },
			}, 5)
			require.InDelta(t, test.worst, worst(after, after.Members, load, primaryOf), 0.01)
			require.Equal(t, test.moved, moved)
			require.LessOrEqual(t, handovers(formedOf6, after), 15, "idle partitions stay")
		})
	}
}

func TestCopiesFollowBytes(t *testing.T) {
	before := formed(t, testSettings(1024, 3), testMembers(6))
	for name, test := range map[string]struct {
		tags  int
		rest  float64
		moved int
	}{"tags alone": {12, 0, 8}, "tags beside other keys": {12, 0.01, 8}, "one tag beside other keys": {1, 0.004, 300}} {
		t.Run(name, func(t *testing.T) {
			bytes := heavyWhere(before, test.tags, test.rest, func(p *Partition) bool { return holdsNode(p.InSync, "n1") })
			options := PlanOptions{Weights: Weights{Bytes: skewOf(bytes)}}
			after, moved := settle(t, before, options, 5)
			require.LessOrEqual(t, worst(after, after.Members, bytes, copiesOf), 1.06)
			require.LessOrEqual(t, moved, test.moved)

			joined, _ := settle(t, after.WithMember(99, testMember(7, "")), options, 5)
			require.LessOrEqual(t, worst(joined, joined.Members, bytes, copiesOf), 1.17)
			for i := range joined.Partitions {
				for _, r := range without(joined.Partitions[i].InSync, after.Partitions[i].InSync) {
					require.EqualValues(t, "n7", r.Node, "a join moves copies only to the joiner")
				}
			}
		})
	}
}

func TestJoinerGetsItsShareInEveryLayout(t *testing.T) {
	for _, sizes := range [][]int{{6, 1, 1}, {30, 1, 1}, {10, 10, 10}, {8, 8}, {5, 5, 5, 5}, {12}} {
		for _, preferred := range []PrimaryZones{"", "z0\n"} {
			t.Run(fmt.Sprintf("%v/%q", sizes, preferred), func(t *testing.T) {
				settings := testSettings(1024, 3)
				settings.PrimaryZones = preferred
				table, _ := settle(t, formed(t, settings, zonedMembers(sizes...)), PlanOptions{}, 5)
				table, _ = settle(t, table.WithMember(99, testMember(900, "z0")), PlanOptions{}, 5)
				joiner := checkPlan(t, table, PlanOptions{}).Nodes[slices.IndexFunc(table.Members, func(m Member) bool { return m.Node == "n900" })]
				require.Zero(t, joiner.Off)
				require.GreaterOrEqual(t, float64(joiner.Copies), math.Floor(0.95*joiner.Share))
				if preferred != "" {
					require.GreaterOrEqual(t, float64(joiner.Primaries), math.Floor(0.9*joiner.LoadShare*1024))
				}
			})
		}
	}
}

// randomWeights makes some partitions hot, some large, and some both.
func randomWeights(random *rand.Rand, partitions int) Weights {
	load, bytes, rest := make([]float64, partitions), make([]float64, partitions), []float64{0, 0.01, 0.1}[random.IntN(3)]
	for i := range partitions {
		load[i], bytes[i] = rest, rest
	}
	for range 1 + random.IntN(30) {
		id, kind := random.IntN(partitions), random.IntN(3)
		if kind != 0 {
			load[id] = 1 / (0.1 + random.Float64())
		}
		if kind != 1 {
			bytes[id] = 1 / (0.1 + random.Float64())
		}
	}
	return Weights{Load: skewOf(load), Bytes: skewOf(bytes)}
}
