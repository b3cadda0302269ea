package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

var unrelatedReplica = ring.Replica{Node: "n9", Store: 99}

// dialing returns a rig whose first core has just sent a message to a peer with which it shares no partition.
func dialing(t *testing.T) (r *rig, c *Core, send func()) {
	r = opened(t)
	r.pass(time.Second)
	c = r.nodes[0].core
	c.cfg.DialsOnDemand = true
	c.router.updateRoute(&ring.Partition{ID: 77, Epoch: 1, Primary: unrelatedReplica})
	send = func() { c.router.send(&txn.Message{Kind: txn.Remind, To: 77}) }
	send()
	require.Equal(t, []ring.Replica{unrelatedReplica}, c.Out.Dials)
	return r, c, send
}

// relayed removes the messages that wait for other peers than the dialed one, and returns their number.
func relayed(c *Core) (count int) {
	for _, q := range c.peerList {
		if q.replica != unrelatedReplica {
			var f Frame
			q.collectMessages(&f, maxMessageBytes, new(frameBudget))
			count += len(f.Messages)
		}
	}
	return count
}

func TestMessageWaitsForItsConnection(t *testing.T) {
	r, c, _ := dialing(t)
	require.Zero(t, relayed(c))
	c.Step(r.now, &PeerUp{Peer: unrelatedReplica, Boot: 1})
	var f Frame
	_, err := c.Collect(r.now, unrelatedReplica, &f)
	require.NoError(t, err)
	require.Len(t, f.Messages, 1)
}

func TestMessagesAvoidAConnectionThatFails(t *testing.T) {
	r, c, send := dialing(t)
	r.pass(200 * time.Millisecond)
	send()
	require.Equal(t, 1, relayed(c))
	require.Equal(t, 2, c.peers[unrelatedReplica].messages.len())
	r.pass(dialTimeout)
	send()
	require.Equal(t, 1, relayed(c))
	require.Zero(t, c.peers[unrelatedReplica].messageBytes)
}

// TestTicksSkipIdlePeers: a peer that shares a partition stays, even without a connection.
func TestTicksSkipIdlePeers(t *testing.T) {
	r, c, send := dialing(t)
	q := c.peers[unrelatedReplica]
	r.isolate("n3")
	c.Step(r.now, &PeerDown{Peer: r.nodes[2].replica})
	r.pass(peerIdleTimeout + time.Second)
	require.NotContains(t, c.peerList, q)
	require.Equal(t, []ring.NodeID{"n3"}, c.Silent())
	send()
	require.Same(t, q, c.peerList[len(c.peerList)-1])
	require.Equal(t, 1, q.messages.len())
}
