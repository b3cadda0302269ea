package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestShortPartitionTakesNoWrites(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		r := newRig(t)
		alone := r.of(1, []int{0}, nil)
		alone.Recovered = recovered
		r.nodes[0].core.Step(r.now, &Configure{MinInSync: 2, Replicas: 3})
		r.configure(alone, 0)
		r.pass(3 * time.Second)
		r.put(0, "w1", "a", 1, nil)
		r.pass(time.Second)
		if recovered {
			require.Equal(t, "w1: ok version 2", r.told(0), "an operator has accepted one copy")
			require.Empty(t, r.nodes[0].core.Stalls())
			continue
		}
		require.Contains(t, r.told(0), "w1: unavailable")
		require.Equal(t, "1@1", r.log(0), "nothing is logged")
		require.Equal(t, []Stall{{Cause: CauseShort}}, r.nodes[0].core.Stalls())

		r.nodes[0].core.Step(r.now, &Configure{MinInSync: 1, Replicas: 3})
		r.put(0, "w2", "a", 1, nil)
		r.pass(time.Second)
		require.Equal(t, "w2: ok version 2", r.told(0), "min_insync was lowered")
	}
}

// TestRetiredDiskIsNotWaitedFor restarts n1 while the disk of n2, the other in-sync replica, is lost. n2 is no joiner.
func TestRetiredDiskIsNotWaitedFor(t *testing.T) {
	r := opened(t)
	r.pass(time.Second)
	for _, i := range []int{0, 2} {
		r.nodes[i].disk.flush()
		r.start(i)
		r.nodes[i].core.Step(r.now, &Configure{MinInSync: 2, Replicas: 3})
	}
	r.isolate("n2")
	r.nodes[0].core.cfg.EndPatience = DefaultConfig().EndPatience
	require.Equal(t, []Stall{{Cause: CauseNoEpoch}}, r.nodes[0].core.Stalls())
	r.configure(r.of(2, []int{0, 1}, []int{2}), 0, 2)
	r.pass(10 * time.Second)
	require.Empty(t, r.asked(0))
	require.Equal(t, []Stall{{Cause: CauseLogEnd, Node: "n2"}}, r.nodes[0].core.Stalls())

	r.nodes[0].core.Step(r.now, &Configure{Retired: []ring.Replica{r.nodes[1].replica}})
	r.pass(time.Second)
	require.Contains(t, r.asked(0)[0], "in sync {n1 n3}")
}

// TestFollowersThatFailTogetherStay cuts off n2, and n3 a moment later. Either of them must be enough to serve again.
func TestFollowersThatFailTogetherStay(t *testing.T) {
	r := openedWithMinInSync(t)
	r.isolate("n2")
	r.pass(250 * time.Millisecond)
	r.isolate("n3")
	r.pass(5 * time.Second)
	require.Empty(t, r.asked(0))
	require.Equal(t, []Stall{{Cause: CauseSilent, Node: "n2"}}, r.nodes[0].core.Stalls())
}
