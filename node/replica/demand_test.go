package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

var stranger = ring.Replica{Node: "n9", Store: 99}

// dialing returns a rig whose first core has just sent a message to the stranger, with which it shares no partition.
func dialing(t *testing.T) (r *rig, c *Core, send func()) {
	r = opened(t)
	r.pass(time.Second)
	c = r.nodes[0].core
	c.cfg.DialsOnDemand = true
	c.router.learn(&ring.Partition{ID: 77, Epoch: 1, Primary: stranger})
	send = func() { c.router.send(&txn.Message{Kind: txn.Remind, To: 77}) }
	send()
	require.Equal(t, []ring.Replica{stranger}, c.Out.Dials)
	return r, c, send
}

// relayed removes the messages that wait for other peers than the stranger, and returns their number.
func relayed(c *Core) (count int) {
	for _, q := range c.order {
		if q.replica != stranger {
			var f Frame
			q.collectMessages(&f, maxMessageBytes, new(rooms))
			count += len(f.Messages)
		}
	}
	return count
}

func TestMessageWaitsForItsConnection(t *testing.T) {
	r, c, _ := dialing(t)
	require.Zero(t, relayed(c))
	c.Step(r.now, &PeerUp{Peer: stranger, Boot: 1})
	var f Frame
	_, err := c.Collect(r.now, stranger, &f)
	require.NoError(t, err)
	require.Len(t, f.Messages, 1)
}

func TestMessagesAvoidAConnectionThatFails(t *testing.T) {
	r, c, send := dialing(t)
	r.pass(200 * time.Millisecond)
	send()
	require.Equal(t, 1, relayed(c))
	require.Equal(t, 2, c.peers[stranger].messages.len())
	r.pass(dialPatience)
	send()
	require.Equal(t, 1, relayed(c))
	require.Zero(t, c.peers[stranger].messageBytes)
}

// TestTicksSkipIdlePeers: a peer that shares a partition stays, even without a connection.
func TestTicksSkipIdlePeers(t *testing.T) {
	r, c, send := dialing(t)
	q := c.peers[stranger]
	r.isolate("n3")
	c.Step(r.now, &PeerDown{Peer: r.nodes[2].replica})
	r.pass(idlePeerAfter + time.Second)
	require.NotContains(t, c.order, q)
	require.Equal(t, []ring.NodeID{"n3"}, c.Silent())
	send()
	require.Same(t, q, c.order[len(c.order)-1])
	require.Equal(t, 1, q.messages.len())
}
