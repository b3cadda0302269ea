package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// setBackRig returns a rig in which three replicas had five entries each. Then n1's disk was replaced by a copy with
// two entries, and all nodes restarted.
func setBackRig(t *testing.T) *rig {
	r := openedWithMinInSync(t)
	r.put(0, "w1", "a", 1, nil)
	r.pass(time.Second)
	copied := r.nodes[0].disk.copyOf()
	for _, token := range []string{"w2", "w3", "w4"} {
		r.put(0, token, "a", 1, nil)
	}
	r.pass(time.Second)
	require.Equal(t, "w1: ok version 2; w2: ok version 3; w3: ok version 4; w4: ok version 5", r.told(0))
	r.nodes[0].disk = copied
	for i := range r.nodes {
		r.nodes[i].disk.flush()
		r.start(i)
		r.nodes[i].core.Step(r.now, &Configure{MinInSync: 2, Replicas: 3})
	}
	require.Equal(t, "1@1 2@1", r.log(0))
	return r
}

// TestSetBackPrimaryMakesWayForTheWholeLog makes n1 the primary after its directory was replaced by an older copy. n1
// must request that a replica with the whole log becomes the primary.
func TestSetBackPrimaryMakesWayForTheWholeLog(t *testing.T) {
	r := setBackRig(t)
	r.configure(r.partition(2, 0))
	r.pass(time.Second)
	r.roles("opening follower follower")
	require.Equal(t, "1@1 2@1 3@1 4@1 5@1", r.log(1), "nothing is cut off")
	require.Equal(t, "p0 epoch 2 primary n2 in sync {n1 n2 n3} joining {} for 2", r.asked(0)[0])
	require.Equal(t, []SetBack{{Replica: r.nodes[0].replica, Last: 2, Committed: 5}}, r.nodes[0].setBack, "what the others had flushed proves it")
	r.configure(r.partition(3, 1))
	r.pass(3 * time.Second)
	r.roles("follower primary follower")
	for i := range r.nodes {
		require.Equal(t, "1@1 2@1 3@1 4@1 5@1 6@3", r.log(i))
	}
}

// TestSetBackPrimaryWaits checks that the primary does not begin its epoch while the others are silent and no joiner
// can replace them.
func TestSetBackPrimaryWaits(t *testing.T) {
	r := setBackRig(t)
	r.isolate("n2")
	r.isolate("n3")
	r.configure(r.partition(2, 0), 0)
	r.pass(time.Minute)
	require.Equal(t, "1@1 2@1", r.log(0))
	require.Empty(t, r.asked(0), "the set stays: the replica that returns first has everything")
	require.Contains(t, r.nodes[0].core.Status()[0].Waiting, "does not answer")
}

// TestSetBackPrimaryWaitsForThoseThatStartLater checks that a joiner that could replace the silent replica does not
// shorten the wait. After a power cut, other nodes may start minutes later.
func TestSetBackPrimaryWaitsForThoseThatStartLater(t *testing.T) {
	r := setBackRig(t)
	r.nodes[2].disk = r.nodes[0].disk.copyOf() // n3 lacks the same entries, as if it had been down
	r.start(2)
	r.nodes[2].core.Step(r.now, &Configure{MinInSync: 2, Replicas: 3})
	r.isolate("n2")
	r.nodes[0].core.cfg.EndPatience = DefaultConfig().EndPatience
	r.configure(r.of(2, []int{0, 1}, []int{2}), 0, 2)
	r.pass(time.Minute)
	require.Equal(t, "1@1 2@1", r.log(0), "n2 has the rest")
	r.configure(r.of(4, []int{0, 1}, []int{2}), 0, 2)
	r.pass(DefaultConfig().EndPatience - time.Second)
	require.Equal(t, "1@1 2@1", r.log(0), "n2 may have been the primary of epoch 3, so the wait has begun again")
	r.configure(r.of(5, []int{0, 1}, []int{2}), 0, 2)
	r.pass(2 * time.Second)
	require.Equal(t, "1@1 2@1 3@5", r.log(0), "the next epoch continues the wait, and n2 is taken for lost")
	r.configure(r.of(6, []int{0, 1}, []int{2}), 0, 2)
	r.pass(2 * time.Second)
	require.Equal(t, "1@1 2@1 3@5 4@6", r.log(0), "an epoch before the opening does not repeat a wait that has ended")
	r.configure(r.of(8, []int{0, 1}, []int{2}), 0, 2)
	r.pass(time.Minute)
	require.Equal(t, "1@1 2@1 3@5 4@6", r.log(0), "n2 may have been the primary of epoch 7")
}

// TestRunningFollowerAsksNobody checks that a failover to a replica that has not restarted takes no additional round
// trip.
func TestRunningFollowerAsksNobody(t *testing.T) {
	r := opened(t)
	r.pass(time.Second)
	r.configure(r.partition(2, 1), 1)
	require.Equal(t, "1@1", r.log(1))
	r.drain(1)
	require.Equal(t, "1@1 2@2", r.log(1), "before anything was heard of the others")
}

// TestEarlierVersionsAreNotWaitedFor checks that the primary waits only for an ack from replicas of an earlier version.
// Their acks do not say where their logs end.
func TestEarlierVersionsAreNotWaitedFor(t *testing.T) {
	r := newRig(t)
	r.configure(r.partition(1, 0))
	c := r.nodes[0].core
	require.True(t, c.partitions[0].awaitingLogEnds)
	r.drain(0)
	c.Step(r.now, &Synced{Position: r.nodes[0].records})
	for i := 1; i <= 2; i++ {
		require.Zero(t, c.partitions[0].lastSeq)
		c.Step(r.now, &Received{From: r.nodes[i].replica, Boot: 1, Frame: &Frame{Acks: []Ack{{Epoch: 1, SentAt: r.now}}}})
	}
	require.EqualValues(t, 1, c.partitions[0].lastSeq)
}

// TestSetBackFollowerGetsWhatItLacks checks that a follower whose disk was set back gets the missing entries. The primary
// kept running, and knows that more entries are committed.
func TestSetBackFollowerGetsWhatItLacks(t *testing.T) {
	r := openedWithMinInSync(t)
	r.put(0, "w1", "a", 1, nil)
	r.pass(time.Second)
	copied := r.nodes[2].disk.copyOf()
	r.put(0, "w2", "a", 1, nil)
	r.settle()
	r.nodes[2].disk = copied
	r.start(2)
	r.configure(r.partition(1, 0), 2)
	r.pass(time.Second)
	require.Equal(t, "1@1 2@1 3@1", r.log(2))
	require.Equal(t, []SetBack{{Replica: r.nodes[2].replica, Last: 2, Committed: 3}}, r.nodes[0].setBack)
	r.put(0, "w3", "a", 1, nil)
	r.settle()
	require.Equal(t, "w1: ok version 2; w2: ok version 3; w3: ok version 4", r.told(0))
}

// TestSetBackFollowerWithLongerLog uses a copy with entries that a later primary has replaced. Its log ends after the
// commit point, but lacks a committed entry. Before that, the same entries are no sign of a set-back.
func TestSetBackFollowerWithLongerLog(t *testing.T) {
	r := openedWithMinInSync(t)
	r.pass(time.Second)
	r.isolate("n1")
	r.put(0, "w1", "a", 1, nil)
	r.put(0, "w2", "a", 1, nil)
	r.settle()
	copied := r.nodes[0].disk.copyOf()
	r.configure(r.partition(2, 1))
	clear(r.cut)
	r.pass(2 * time.Second)
	require.Equal(t, "1@1 2@2", r.log(0))
	require.Empty(t, r.nodes[1].setBack)

	r.nodes[0].disk = copied
	r.start(0)
	require.Equal(t, "1@1 2@1 3@1", r.log(0))
	r.configure(r.partition(3, 1))
	r.pass(time.Second)
	require.Equal(t, "1@1 2@2", r.log(0))
	require.Equal(t, []SetBack{{Replica: r.nodes[0].replica, Last: 1, Committed: 2}}, r.nodes[1].setBack)
	r.put(1, "w3", "a", 3, nil)
	r.settle()
	require.Equal(t, "w3: ok version 3", r.told(1))
}
