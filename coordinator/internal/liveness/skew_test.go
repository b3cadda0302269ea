package liveness

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	ordinaryLoad, hotLoad = 20, 300
	largeBytes            = 8 * copyBytes
)

// weigh gives the leader a sample if one is due. The requests of a sample vary as those of independent clients do.
func (w *world) weigh() {
	if w.load == nil || w.now.Sub(w.sampled) < weigh.SampleInterval {
		return
	}
	w.sampled = w.now
	sample := weigh.NewSample(partitions)
	noisy := func(rate float64) float64 {
		return max(rate+w.random.NormFloat64()*math.Sqrt(rate/weigh.SampleInterval.Seconds()), 0)
	}
	for i := range partitions {
		sample.Load[i], sample.Bytes[i] = noisy(w.load(i)), float64(w.sizes[i])
	}
	w.eachNear(func(id ring.NodeID, rate float64) { sample.NearReads[id] += noisy(rate) })
	if next := w.weigher.Observe(w.table(), w.state.Weights, &sample, w.now); next != nil && !w.state.Control().Rebalance.GetBalancePaused() {
		w.note("new weights: %v", next)
		w.must(state.SetWeights(next))
	}
}

// eachNear calls answers for the near reads of each copy. As in a client, the copies of a zone share the partitions.
func (w *world) eachNear(answers func(ring.NodeID, float64)) {
	for _, zone := range slices.Sorted(maps.Keys(w.near)) {
		for i, p := range w.table().Partitions {
			if copies := plan.Filter(p.InSync, func(r ring.Replica) bool { return w.node(r.Node).zone == zone }); len(copies) > 0 {
				answers(copies[i%len(copies)].Node, w.near[zone](i))
			}
		}
	}
}

// run runs the world for a time. Steps are longer while nothing moves.
func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end) && len(w.wrong) == 0; {
		before := w.index
		if w.now.Sub(w.active) > quietAfter {
			w.now = w.now.Add(weigh.SampleInterval/2 - stepTakes)
		}
		w.step()
		if w.index != before {
			w.active = w.now
		}
	}
}

// where returns the first count partitions for which is returns true.
func (w *world) where(count int, is func(*ring.Partition) bool) (ids []int) {
	for i := range partitions {
		if len(ids) < count && is(&w.table().Partitions[i]) {
			ids = append(ids, i)
		}
	}
	return ids
}

func (w *world) ledBy(n *node, count int) []int {
	return w.where(count, func(p *ring.Partition) bool { return p.Primary == n.replica() })
}

// hot returns a load in which these partitions are hot.
func hot(ids ...int) func(int) float64 {
	return func(id int) float64 {
		if slices.Contains(ids, id) {
			return hotLoad
		}
		return ordinaryLoad
	}
}

// enlarge makes count partitions of a node large.
func (w *world) enlarge(n *node, count int) {
	for _, id := range w.where(count, func(p *ring.Partition) bool { return p.IsInSync(n.replica()) }) {
		w.sizes[id] = largeBytes
	}
}

// busiest returns the load of the busiest node, and fullest the bytes of the fullest one.
func (w *world) busiest() (most float64) {
	sums := map[ring.NodeID]float64{}
	w.eachNear(func(id ring.NodeID, rate float64) { sums[id] += rate; most = max(most, sums[id]) })
	for i, p := range w.table().Partitions {
		sums[p.Primary.Node] += w.load(i)
		most = max(most, sums[p.Primary.Node])
	}
	return most
}

func (w *world) fullest() (most int64) {
	for _, n := range w.nodes {
		most = max(most, n.used())
	}
	return most
}

// skewCase is a skew that begins in a cluster at rest, and lasts for an hour.
type skewCase struct {
	shape shape
	begin func(w *world)
	// The bounds of the whole hour.
	handovers int
	moved     int64
	// Unless they are 0, the bounds at its end.
	busiest float64
	fullest int64
}

func (w *world) minutes() float64 { return w.now.Sub(time.Unix(1e9, 0)).Minutes() }

var (
	fourNodes, sixNodes = shape{nodes: 4, replicas: 3, minInSync: 2}, shape{nodes: 6, replicas: 3, minInSync: 2}
	skewCases           = map[string]skewCase{
		"even keys": {shape: sixNodes, begin: func(w *world) { w.load = hot() }},
		"hot tags": {
			shape: fourNodes, handovers: 8, moved: copyBytes, busiest: hotLoad + 5*ordinaryLoad,
			begin: func(w *world) { w.load = hot(w.ledBy(w.nodes[0], 4)...) },
		},
		"one hot key": {shape: sixNodes, handovers: 5, busiest: hotLoad, begin: func(w *world) { w.load = hot(3) }},
		"large tags": {
			shape: sixNodes, handovers: 8, moved: 4 * largeBytes, fullest: 2*largeBytes + 8*copyBytes,
			begin: func(w *world) { w.load = hot(); w.enlarge(w.nodes[0], 4) },
		},
		"hot and large queues": {
			shape: sixNodes, handovers: 16, moved: 2*largeBytes + 8*copyBytes, busiest: hotLoad + ordinaryLoad, fullest: 2*largeBytes + 6*copyBytes,
			begin: func(w *world) {
				ids := w.ledBy(w.nodes[0], 3)
				w.load = hot(ids...)
				for _, id := range ids {
					w.sizes[id] = largeBytes
				}
			},
		},
		"a job of 10 s in each minute": {shape: sixNodes, begin: func(w *world) {
			job, idle := hot(w.ledBy(w.nodes[0], 3)...), hot()
			w.load = func(id int) float64 {
				if w.now.Unix()%60 < 10 {
					return job(id)
				}
				return idle(id)
			}
		}},
		"a hot spot that wanders each 20 s":      {shape: sixNodes, begin: wandering(20 * time.Second)},
		"a hot spot that wanders each minute":    {shape: sixNodes, handovers: 36, begin: wandering(time.Minute)},
		"a hot spot that wanders each 3 minutes": {shape: sixNodes, handovers: 36, begin: wandering(3 * time.Minute)},
		"a day and a night": {shape: fourNodes, handovers: 8, moved: copyBytes, begin: func(w *world) {
			day := hot(w.ledBy(w.nodes[0], 4)...)
			w.load = func(id int) float64 { return day(id) * max(math.Cos(w.minutes()/5), 0) }
		}},
		"a preferred zone": {
			shape: shape{nodes: 6, replicas: 3, minInSync: 2, zones: []string{"a", "b", "a", "c", "a", "a"}}, handovers: 6, moved: 6 * copyBytes,
			busiest: hotLoad + 4*ordinaryLoad,
			begin: func(w *world) {
				w.must(state.SetPrimaryZones([]string{"a"}))
				w.rest()
				w.load = hot(w.ledBy(w.nodes[0], 4)...)
			},
		},
		"near reads alone": {shape: threeZones(3), begin: func(w *world) {
			w.load, w.near = steady(0), map[string]func(int) float64{"a": hot(w.ledBy(w.nodes[0], 6)...)}
		}},
		"near reads in one zone": {shape: threeZones(3), handovers: 8, busiest: 9 * ordinaryLoad, begin: func(w *world) {
			w.load, w.near = hot(), map[string]func(int) float64{"a": steady(ordinaryLoad / 2)}
		}},
		"near reads of a hot key in all zones": {shape: threeZones(6), handovers: 12, busiest: 18 * ordinaryLoad, begin: func(w *world) {
			reads := func(id int) float64 { return hot(3)(id) * 2 / 3 }
			w.load, w.near = hot(), map[string]func(int) float64{"a": reads, "b": reads, "c": reads}
		}},
		"near reads in two zones": {
			shape: shape{nodes: 4, replicas: 3, minInSync: 2, zones: []string{"a", "b"}}, handovers: 12, busiest: 25 * ordinaryLoad,
			begin: func(w *world) { w.load, w.near = hot(), map[string]func(int) float64{"a": hot(3), "b": steady(5)} },
		},
		"unequal zones": {
			shape: shape{nodes: 6, replicas: 3, minInSync: 2, zones: []string{"a", "a", "a", "a", "b", "c"}}, busiest: 3 * ordinaryLoad,
			begin: func(w *world) { w.load = hot() },
		},
		"a hot key that is found in quiet hours": {shape: threeZones(3), handovers: 9, busiest: 1.1 * 150, begin: func(w *world) {
			w.load = func(id int) float64 {
				total := min(76+40*max(w.minutes()-5, 0), 450)
				if id == 3 {
					return total / 3
				}
				return total * 2 / 3 / (partitions - 1)
			}
		}},
		"low disks": {shape: sixNodes, handovers: 12, moved: 10 * largeBytes, begin: func(w *world) {
			w.load = hot()
			w.enlarge(w.nodes[0], 4)
			leaving(200<<20)(w, w.nodes[1])
			leaving(500<<20)(w, w.nodes[2])
			leaving(500<<20)(w, w.nodes[3])
		}},
	}
)

func threeZones(nodes int) shape {
	return shape{nodes: nodes, replicas: 3, minInSync: 2, zones: []string{"a", "b", "c"}}
}

func steady(rate float64) func(int) float64 { return func(int) float64 { return rate } }

func wandering(stay time.Duration) func(*world) {
	return func(w *world) {
		w.load = func(id int) float64 { return hot(int(w.minutes()/stay.Minutes()) * 7 % partitions)(id) }
	}
}

// TestSkewComesToRest runs each case with one leader, and with a new one every 100 s.
func TestSkewComesToRest(t *testing.T) {
	slowtest.Mark(t)
	for name, c := range skewCases {
		for _, term := range []time.Duration{time.Hour, 100 * time.Second} {
			t.Run(fmt.Sprint(name, ",a leader for ", term), func(t *testing.T) {
				t.Parallel()
				w := newWorld(c.shape, 1)
				w.rest()
				c.begin(w)
				w.handedOver, w.moved = 0, 0
				for range time.Hour / term {
					w.run(term)
					w.newLeader()
				}
				t.Logf("%d handovers, %d MiB moved, busiest %.0f, fullest %d MiB", w.handedOver, w.moved>>20, w.busiest(), w.fullest()>>20)
				require.LessOrEqual(t, w.handedOver, c.handovers, "handovers")
				require.LessOrEqual(t, w.moved, c.moved, "moved bytes")
				if c.busiest > 0 {
					require.LessOrEqual(t, w.busiest(), c.busiest)
				}
				if c.fullest > 0 {
					require.LessOrEqual(t, w.fullest(), c.fullest)
				}
				w.load = nil
				w.end(t)
			})
		}
	}
}

func TestPausedBalanceHoldsSkewButNoOperation(t *testing.T) {
	w := newWorld(sixNodes, 1)
	pause := func(paused bool) { w.must(statetest.RebalanceCommand(&kringv1.Rebalance{BalancePaused: paused})) }
	w.load = hot()
	w.enlarge(w.nodes[0], 4)
	w.until(func() bool { return w.state.Weights != nil })
	pause(true)
	w.run(time.Minute) // moves that have begun finish
	moved := w.moved
	w.must(state.SetWeights(&kringv1.Weights{Bytes: &kringv1.Skew{Partitions: []uint32{0}, Weights: []uint32{ring.WholeWeight / 4}}}))
	w.run(time.Minute)
	require.NotEmpty(t, w.remaining().Moves)
	require.Equal(t, moved, w.moved)

	joiner := w.addNode()
	w.awaitOperations()
	require.Positive(t, joiner.used())
	w.operate(state.OpDrain, w.nodes[0], &kringv1.Operation{})
	w.awaitOperations()
	require.Zero(t, w.state.CopiesOf(w.nodes[0].id))
	pause(false)
	w.load = nil
	w.end(t)
}

// A partition grows while the copy for a small joiner waits.
func TestGrownPartitionDoesNotFillAJoiner(t *testing.T) {
	w := newWorld(shapes[0], 1)
	pause := func(paused bool) {
		w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetRebalance{
			SetRebalance: &kringv1.SetRebalanceCommand{Rebalance: &kringv1.Rebalance{Paused: paused}},
		}})
	}
	pause(true)
	joiner := w.addNode()
	joiner.disk = 1 << 30
	w.run(time.Minute)
	grown := w.remaining().Moves[0].Partition
	w.sizes[grown] = 900 << 20
	pause(false)
	w.until(func() bool { return joiner.copies[grown].stored })
	require.False(t, joiner.copies[grown].stored)
	require.Positive(t, joiner.used())
}

// skew makes some random partitions hot, some large, and some both.
func (w *world) skew(random *rand.Rand) {
	ids := random.Perm(partitions)
	w.load = hot(ids[:random.IntN(5)]...)
	for _, id := range ids[2:][:random.IntN(4)] {
		w.sizes[id] = largeBytes
	}
	w.run(2 * time.Minute)
}

// TestEveryConditionWithSkew is TestEveryCondition in a cluster that has weights.
func TestEveryConditionWithSkew(t *testing.T) {
	slowtest.Mark(t)
	for a, s := range shapes {
		for b, j := range jobs {
			for c, injected := range conditions {
				if (a+b+c)%3 == 0 {
					skew := condition{"skewed keys", func(w *world, _ *node) { w.skew(rand.New(rand.NewPCG(uint64(a+b), uint64(c)))) }}
					cell(t, s, j, (b+c)%2 == 0, befall{skew, 0}, befall{injected, 0})
				}
			}
		}
	}
}
