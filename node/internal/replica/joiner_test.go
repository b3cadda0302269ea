package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// joining returns a rig in which n3 is a joiner, and n1 and n2 are in sync.
func joining(t *testing.T) (r *rig, p *partition, n3 *member) {
	r = opened(t)
	config := r.partition(2, 0)
	config.InSync, config.Joining = config.InSync[:2], config.InSync[2:]
	r.nodes[2].unsynced = true
	for _, n := range r.nodes {
		n.core.Step(r.now, &Configure{Partitions: []ring.Partition{config}, MinInSync: 2, Replicas: 3})
	}
	r.settle()
	p = r.nodes[0].core.partitions[0]
	return r, p, p.member(r.nodes[0].core.ensurePeer(r.nodes[2].replica))
}

// TestSlowJoinerIsAskedIn checks that the primary requests the addition of a joiner under constant load. The joiner is
// always one write behind the commit point.
func TestSlowJoinerIsAskedIn(t *testing.T) {
	r, _, n3 := joining(t)
	for i := range 5000 {
		before := r.nodes[2].records // what n3 received at least a millisecond ago
		r.put(0, "w", "a", 2, nil)
		r.settle() // n2 has synced
		r.nodes[2].core.Step(r.now, &Synced{Position: before})
		for range 5 {
			for i := range r.nodes {
				r.drain(i)
			}
		}
		if n3.inSync {
			t.Logf("after %d writes", i)
			return
		}
		r.now += Time(time.Millisecond)
		if r.now%Time(50*time.Millisecond) == 0 {
			for _, n := range r.nodes {
				n.core.Step(r.now, &Tick{})
			}
		}
	}
	t.Fatal("never asked in")
}

// TestHungJoinerIsNotFedForEver checks that the primary limits what it sends to a joiner with a hung disk, which keeps
// all of it in memory. The primary continues when the joiner acks.
func TestHungJoinerIsNotFedForEver(t *testing.T) {
	r, p, n3 := joining(t)
	n3.inSync = false // n3 cannot sync, so it acks nothing and its addition was not requested
	bytes := 0
	for bytes < 3*joinerWindowBytes {
		e := &entry.Entry{Op: entry.OpPut, Key: []byte("a"), Value: make([]byte, 8<<10)}
		bytes += len(e.Value)
		r.nodes[0].core.Step(r.now, &Propose{Token: "w", Partition: 0, Epoch: 2, Entry: e, Deadline: r.now.add(time.Hour)})
		r.settle()
	}
	require.Equal(t, p.lastSeq, p.committed, "the primary does not wait for it")
	require.LessOrEqual(t, n3.unackedBytes, joinerWindowBytes+DefaultConfig().MaxFrameBytes+16<<10)
	require.Less(t, n3.next, p.lastSeq)

	r.nodes[2].unsynced = false
	r.nodes[2].core.Step(r.now, &Synced{Position: r.nodes[2].records})
	r.settle()
	require.Equal(t, p.lastSeq, r.nodes[2].core.partitions[0].lastSeq)
}

// heldBack is a Pace that holds back all joiners until open is set.
type heldBack struct {
	open bool
	sent int
}

func (h *heldBack) MaySend(ring.PartitionID) bool      { return h.open }
func (h *heldBack) Sent(_ ring.PartitionID, bytes int) { h.sent += bytes }

// TestPaceOfJoiners makes a joiner unreachable while clients write. When it returns, its pace holds it back, so it gets
// only twice as many entries as clients write meanwhile. So it gains on them, and writes do not wait for it, even
// if it lacks few entries.
func TestPaceOfJoiners(t *testing.T) {
	for _, missed := range []int{nearlyCaughtUpEntries / 10, 3 * nearlyCaughtUpEntries} {
		t.Run(fmt.Sprint(missed), func(t *testing.T) { testPaceOfJoiners(t, missed) })
	}
}

func testPaceOfJoiners(t *testing.T, missed int) {
	r, p, n3 := joining(t)
	n3.inSync = false // n3 cannot sync, so its addition was not requested
	there := r.nodes[2].core.partitions[0]
	write := func(entries int) {
		for range entries {
			e := &entry.Entry{Op: entry.OpPut, Key: []byte("a"), Value: make([]byte, 1<<10)}
			r.nodes[0].core.Step(r.now, &Propose{Token: "w", Partition: 0, Epoch: 2, Entry: e, Deadline: r.now.add(time.Hour)})
			r.settle()
		}
	}
	r.cut["n1→n3"], r.cut["n3→n1"] = true, true
	write(missed)
	require.Equal(t, p.lastSeq, p.committed)
	delete(r.cut, "n1→n3")
	delete(r.cut, "n3→n1")
	r.nodes[2].unsynced = false
	pace := &heldBack{}
	r.pace = pace
	here := func() {
		r.nodes[0].core.Step(r.now, &PeerUp{Peer: r.nodes[2].replica, Boot: r.nodes[2].boot})
		r.nodes[2].core.Step(r.now, &PeerUp{Peer: r.nodes[0].replica, Boot: r.nodes[0].boot})
		r.settle()
	}
	here()
	r.pass(5 * time.Second)
	behind := p.lastSeq - there.lastSeq
	require.GreaterOrEqual(t, behind, uint64(missed), "held back")
	require.True(t, n3.epochAcked, "it still learns of the epoch")
	require.Zero(t, pace.sent)
	require.False(t, n3.peer.diskStuck, "what it has not been sent says nothing of its disk")

	write(30)
	require.Equal(t, p.lastSeq, p.committed, "the primary does not wait for it")
	r.pass(5 * time.Second)
	behind -= 30
	require.Equal(t, behind, p.lastSeq-there.lastSeq, "it gains as fast as clients write")
	require.Zero(t, pace.sent)
	here() // after a new connection, everything that n3 lacks is held back
	r.pass(5 * time.Second)
	require.Equal(t, behind, p.lastSeq-there.lastSeq)

	pace.open = true
	r.pass(5 * time.Second)
	require.Equal(t, p.lastSeq, there.lastSeq)
	require.Greater(t, pace.sent, int(behind)*1000)
	require.True(t, n3.inSync, "asked in")
	pace.open, pace.sent = false, 0
	write(10)
	require.Equal(t, p.lastSeq, there.lastSeq, "who is counted is not held back")
	require.Zero(t, pace.sent)
}

// TestLostDiskIsNoSilentNode checks that a node with a new disk is not silent, even if its old disk is still in the
// in-sync set.
func TestLostDiskIsNoSilentNode(t *testing.T) {
	r := newRig(t)
	old := ring.Replica{Node: "n3", Store: 99}
	p := ring.Partition{
		Epoch: 1, Primary: r.nodes[0].replica, InSync: []ring.Replica{r.nodes[0].replica, old},
		Joining: []ring.Replica{r.nodes[2].replica},
	}
	r.nodes[0].core.Step(r.now, &Configure{Partitions: []ring.Partition{p}})
	r.settle()
	r.pass(2 * time.Second)
	require.Empty(t, r.nodes[0].core.Silent())
	r.cut["n1→n3"], r.cut["n3→n1"] = true, true
	r.pass(2 * time.Second)
	require.Equal(t, []ring.NodeID{"n3"}, r.nodes[0].core.Silent())
}

// TestRepeatsTakeOnePlace checks that the node remembers a repeated request once, however often it is repeated.
func TestRepeatsTakeOnePlace(t *testing.T) {
	c := opened(t).nodes[0].core
	for attempt := range uint32(1000) {
		_, refused := c.requestIDs.attempts.recordAttempt(c.now, entry.RequestID{1}, attempt+2)
		require.False(t, refused)
	}
	require.Equal(t, 1, c.requestIDs.attempts.order.len())
	c.now += attemptRetention
	_, refused := c.requestIDs.attempts.recordAttempt(c.now, entry.RequestID{2}, 2)
	require.False(t, refused)
	require.Len(t, c.requestIDs.attempts.highest, 1)
	require.Equal(t, 1, c.requestIDs.attempts.order.len())
}

// TestEmptyJoinerSkipsTheLog adds a joiner to a partition whose whole log is still there.
func TestEmptyJoinerSkipsTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		preferred        bool
		entries, fetches int
	}{
		"preferred":     {true, minEntriesForSnapshot, 1},
		"not preferred": {false, minEntriesForSnapshot, 0},
		"few entries":   {true, minEntriesForSnapshot / 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.snapshots = c.preferred
			config := r.partition(1, 0)
			joiner := config.InSync[2:]
			config.InSync = config.InSync[:2]
			r.configure(config)
			r.settle()
			r.pass(2 * tickEvery)
			for range c.entries {
				r.put(0, "w", "a", 1, nil)
				r.settle()
			}
			config.Epoch, config.Joining = 2, joiner
			r.configure(config)
			r.settle()
			r.pass(2 * tickEvery)
			require.Len(t, r.nodes[2].fetches, c.fetches)
			require.Equal(t, c.fetches == 0, r.nodes[2].core.partitions[0].lastSeq >= uint64(c.entries), "it has got the log")
		})
	}
}
