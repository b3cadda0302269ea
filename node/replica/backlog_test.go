package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/entry"
)

// TestJoinerGetsNoMoreThanItsLinkCarries lets n3 catch up with 1 MiB, while its answers are lost, and then while they arrive.
func TestJoinerGetsNoMoreThanItsLinkCarries(t *testing.T) {
	const entries, size = 128, 8 << 10
	for _, clients := range []bool{true, false} {
		r := opened(t)
		r.configure(r.of(2, []int{0, 1}, []int{2}))
		r.settle()
		r.snapshots, r.cut["n3→n1"] = clients, true
		n1, joiner := r.nodes[0].core, r.nodes[2].core.partitions[0]
		m := n1.partitions[0].member(n1.peer(r.nodes[2].replica))
		m.inSync, m.countedUntil = false, r.now // as if it had never been close
		for i := range entries {
			n1.Step(r.now, &Propose{
				Token: i, Epoch: 2, Deadline: r.now.add(time.Second),
				Entry: &entry.Entry{Op: entry.OpPut, Key: fmt.Append(nil, i), Value: make([]byte, size)},
			})
			r.settle()
		}
		if !clients {
			require.EqualValues(t, 1+entries, joiner.last)
			continue
		}
		require.EqualValues(t, 1+backlogStep/size, joiner.last)
		clear(r.cut)
		r.pass(300 * time.Millisecond) // a beacon is answered
		require.EqualValues(t, 1+entries, joiner.last)
	}
}

func TestWindowFollowsWhatThePeerTakes(t *testing.T) {
	r := opened(t)
	c := r.nodes[0].core
	q := c.peer(r.nodes[2].replica)
	// window fills the window, and lets the peer answer after a while.
	window := func(after time.Duration) (bytes int) {
		for ; !q.backlog.shut(c.now); bytes += 1024 {
			q.backlog.send(c.now, 1024)
		}
		sent := c.now
		c.now = c.now.add(after)
		c.arrived(q, sent)
		return bytes
	}
	for step := range 5 {
		require.Equal(t, backlogStep<<step, window(time.Millisecond))
	}
	c.now = c.now.add(time.Second)
	require.Equal(t, backlogStep, window(time.Millisecond), "old answers say nothing about the link")
}
