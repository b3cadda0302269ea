package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

const testFloor = 1000

// outlived returns a rig in which n3 has entries up to 2, while n1 and n2 have applied entries up to 5. n3 is then cut
// off from n1 and n2.
func outlived(t *testing.T) *rig {
	r := opened(t)
	r.put(0, "1", "old", 1, nil)
	r.settle()
	config := r.partition(2, 0)
	config.InSync, config.Joining = config.InSync[:2], config.InSync[2:]
	r.cut["n1→n3"], r.cut["n2→n3"], r.cut["n3→n1"], r.cut["n3→n2"] = true, true, true, true
	r.configure(config, 0, 1)
	r.settle()
	r.put(0, "2", "new", 2, nil)
	r.put(0, "3", "new", 2, nil)
	r.put(0, "4", "new", 2, nil)
	r.settle()
	r.pass(time.Second) // beacons carry the commit point
	require.EqualValues(t, 5, r.nodes[1].core.partitions[0].applied)
	require.EqualValues(t, 2, r.nodes[2].core.partitions[0].lastSeq)
	return r
}

// overridden returns the configuration after an override: n3 is the only in-sync replica, and n1 and n2 are joiners.
func (r *rig) overridden(epoch ring.Epoch) ring.Partition {
	return ring.Partition{
		Epoch: epoch, Primary: r.nodes[2].replica, InSync: []ring.Replica{r.nodes[2].replica},
		Joining: []ring.Replica{r.nodes[0].replica, r.nodes[1].replica}, SeqFloor: testFloor,
	}
}

func TestOverriddenGoesOnAboveTheFloor(t *testing.T) {
	r := outlived(t)
	r.told(2)
	n3 := r.nodes[2]
	n3.unsynced = true
	r.configure(r.overridden(3), 2)
	r.settle()
	r.pass(3 * time.Second)
	p := n3.core.partitions[0]
	require.EqualValues(t, 2, p.lastSeq, "nothing before the promise is durable")
	n3.unsynced = false
	told := r.now
	r.configure(r.overridden(4), 2)
	r.settle()
	for ; p.role != rolePrimary; r.pass(10 * time.Millisecond) {
		require.Less(t, r.now, told.add(2*time.Second))
	}
	require.GreaterOrEqual(t, r.now, told.add(n3.core.cfg.leaseGrantDuration()), "a lease that a lost copy granted may be in use")
	require.EqualValues(t, testFloor+1, p.applied, "the no-op of the epoch")
	require.EqualValues(t, testFloor, n3.disk.log(0).trim)

	r.now++
	require.Equal(t, "allowed", r.get(2, "g", 4))
	r.put(2, "w", "old", 4, &Condition{IfVersions: []uint64{2}})
	r.settle()
	require.Equal(t, "w: ok version 1002", r.told(2), "what n3 had is there, under its version")

	// Requests from before the override may be lost, so the outcome of a repeat is unknown.
	n3.core.Step(r.now, &Propose{
		Token: "r", Epoch: 4, Deadline: r.now.add(time.Second), KnownCommitted: 5,
		Entry: &entry.Entry{Request: entry.RequestID{1}, Attempt: 2, Op: entry.OpPut, Key: []byte("k")},
	})
	r.settle()
	require.Equal(t, "r: unknown", r.told(2))
}

// TestOverriddenRestarts checks that a crash at any point leads to the same result: one jump, and nothing logged below
// the floor.
func TestOverriddenRestarts(t *testing.T) {
	for name, before := range map[string]func(r *rig){
		"before anything": func(r *rig) { r.nodes[2].unsynced = true; r.configure(r.overridden(3), 2) },
		"after the jump":  func(r *rig) { r.configure(r.overridden(3), 2); r.settle() },
		"once open":       func(r *rig) { r.configure(r.overridden(3), 2); r.pass(3 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			r := outlived(t)
			before(r)
			r.nodes[2].unsynced = false
			r.start(2)
			p := r.nodes[2].core.partitions[0]
			r.configure(r.overridden(3), 2)
			r.pass(3 * time.Second)
			if name != "before anything" { // otherwise n3 has not promised the epoch, and may be its primary
				require.Equal(t, roleNone, p.role, "an epoch is not led again")
			}
			r.configure(r.overridden(4), 2)
			r.pass(3 * time.Second)
			require.Equal(t, rolePrimary, p.role)
			require.Greater(t, p.lastSeq, uint64(testFloor))
			require.Less(t, p.lastSeq, uint64(testFloor+4), "no second jump")
			require.EqualValues(t, 2, r.nodes[2].disk.state[0].values["old"].version)
		})
	}
}

// TestReturningReplicaTakesASnapshot lets a replica return with committed entries that the override dropped. None of
// them match the new log, so the replica must fetch a snapshot. Until it has that, it does not count.
func TestReturningReplicaTakesASnapshot(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		r := outlived(t)
		r.configure(r.overridden(3), 2)
		r.pass(3 * time.Second)
		r.put(2, "w", "old", 3, nil)
		r.settle()
		if restarted {
			r.nodes[0].disk.flush()
			r.start(0)
		}
		clear(r.cut)
		r.configure(r.overridden(3), 0)
		r.pass(2 * time.Second)
		p1, p3 := r.nodes[0].core.partitions[0], r.nodes[2].core.partitions[0]
		require.Equal(t, roleFollower, p1.role)
		require.EqualValues(t, 5, p1.lastSeq, "its log is as it was")
		require.Zero(t, p1.matchedSeq)
		m := p3.member(r.nodes[2].core.ensurePeer(r.nodes[0].replica))
		require.Zero(t, m.match, "nothing of it counts")
		require.True(t, m.needsSnapshot)
		require.False(t, m.inSync)
		require.Len(t, r.nodes[0].fetches, 1)
		require.Empty(t, r.nodes[2].changes)

		n1 := r.nodes[0]
		n1.core.Step(r.now, &Installing{Epoch: 3, Generation: 2})
		n1.disk.installed[2] = simState{generation: 2, applied: testFloor + 2}
		n1.core.Step(r.now, &Installed{Epoch: 3, Generation: 2, Seq: testFloor + 2, SeqEpoch: 3, HybridTime: 1})
		r.settle()
		r.pass(time.Second)
		require.EqualValues(t, testFloor+2, p1.applied)
		require.EqualValues(t, testFloor+2, m.match)
		require.NotEmpty(t, r.nodes[2].changes, "now it is asked in")
	}
}

// TestOverriddenWhileFetching checks that the chosen copy discards a snapshot that it was fetching, at any point.
func TestOverriddenWhileFetching(t *testing.T) {
	for _, ready := range []bool{false, true} {
		r := outlived(t)
		core := r.nodes[2].core
		p := core.partitions[0]
		p.incomingSnapshot = &incomingSnapshot{maxAckedSeq: 2}
		core.Step(r.now, &Installing{Epoch: 2, Generation: 2})
		r.settle()
		done := &Installed{Epoch: 2, Generation: 2, Seq: 4, SeqEpoch: 2}
		if ready {
			p.incomingSnapshot.installed = done // complete, but entries are still being applied
		}
		r.configure(r.overridden(3), 2)
		if !ready {
			core.Step(r.now, done)
		}
		r.pass(3 * time.Second)
		require.Equal(t, rolePrimary, p.role)
		require.Nil(t, p.incomingSnapshot)
		require.EqualValues(t, testFloor+1, p.applied)
	}
}

// TestReturningReplicaAgreesWithNothing checks a returning replica with entries that were committed before the
// override. The chosen copy may lack them, so none of them count as part of the new log. A restart of the replica does
// not change that.
func TestReturningReplicaAgreesWithNothing(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		r := outlived(t)
		clear(r.cut)
		r.cut["n3→n1"], r.cut["n1→n3"] = true, true
		r.configure(r.overridden(3), 0)
		r.settle()
		if restarted {
			r.nodes[0].disk.flush()
			r.start(0)
			r.configure(r.overridden(3), 0)
		}
		p := r.nodes[0].core.partitions[0]
		require.EqualValues(t, 5, p.committed)
		require.EqualValues(t, testFloor, p.config.SeqFloor)
		r.nodes[0].core.Step(r.now, &Received{From: r.nodes[2].replica, Boot: 1, Frame: &Frame{
			SentAt: 1, Appends: []Append{{Epoch: 3, PrevSeq: 4, Committed: testFloor + 1, FetchSnapshot: true}},
		}})
		require.Zero(t, p.matchedSeq)
		require.NotNil(t, p.incomingSnapshot, "nothing of it is taken for the new log")
	}
}

// TestSnapshotThatWasGivenUpIsDropped checks that a replica discards a snapshot from before the override, even a
// complete one.
func TestSnapshotThatWasGivenUpIsDropped(t *testing.T) {
	r := outlived(t)
	n1 := r.nodes[0]
	p := n1.core.partitions[0]
	config := r.partition(3, 1)
	config.InSync, config.Joining = config.InSync[1:], config.InSync[:1]
	r.configure(config, 0)
	p.incomingSnapshot = &incomingSnapshot{maxAckedSeq: 5}
	n1.core.Step(r.now, &Installing{Epoch: 3, Generation: 2})
	r.settle()
	r.configure(r.overridden(4), 0)
	n1.core.Step(r.now, &Installed{Epoch: 3, Generation: 2, Seq: 9, SeqEpoch: 3})
	r.settle()
	require.Nil(t, p.incomingSnapshot)
	require.EqualValues(t, 5, p.lastSeq)
	require.Zero(t, p.matchedSeq)
}

// TestOpenPrimaryThatIsChosenJumps checks that an open primary jumps above the floor too if it is the chosen copy.
func TestOpenPrimaryThatIsChosenJumps(t *testing.T) {
	r := opened(t)
	r.put(0, "1", "old", 1, nil)
	r.settle()
	r.configure(ring.Partition{
		Epoch: 2, Primary: r.nodes[0].replica, InSync: []ring.Replica{r.nodes[0].replica}, SeqFloor: testFloor,
	}, 0)
	r.pass(3 * time.Second)
	p := r.nodes[0].core.partitions[0]
	require.Equal(t, rolePrimary, p.role)
	require.EqualValues(t, testFloor+1, p.applied)
}

// TestRestartedNodeLeadsOnNobodysWord checks that a restarted node does not become primary because another node says
// so. An override may have dropped its copy while it was down, and the other node may not know that.
func TestRestartedNodeLeadsOnNobodysWord(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		r := opened(t)
		if restarted {
			r.nodes[1].disk.flush()
			r.start(1)
		}
		config := r.partition(2, 1)
		config.InSync = config.InSync[1:2]
		n2 := r.nodes[1]
		n2.core.Step(r.now, &Received{From: r.nodes[0].replica, Boot: r.nodes[0].boot, Frame: &Frame{
			SentAt: r.now, Decided: []ring.Partition{config},
		}})
		require.Equal(t, !restarted, n2.core.partitions[0].isPrimary())
	}
}

// raised returns the configuration after a restore has raised the versions: n1 stays the primary, and the others are joiners.
func (r *rig) raised() ring.Partition {
	config := r.of(2, []int{0}, []int{1, 2})
	config.SeqFloor = testFloor
	return config
}

func TestRaiseNeedsNoSnapshotAndNoTime(t *testing.T) {
	r := opened(t)
	r.put(0, "1", "old", 1, nil)
	r.settle()
	r.cut["n1→n3"] = true
	r.put(0, "2", "in transfer", 1, nil)
	r.settle()
	require.EqualValues(t, 2, r.nodes[2].core.partitions[0].lastSeq, "n3 lacks an entry that the jump removes from the log")
	clear(r.cut)
	r.configure(r.raised())
	r.settle()
	r.accept(0)
	r.settle()
	r.told(0)
	r.put(0, "3", "new", 3, nil)
	r.settle()
	require.Equal(t, "3: ok version 1002", r.told(0), "the clock has not advanced")
	r.pass(time.Second)
	for _, n := range r.nodes {
		require.Empty(t, n.fetches)
		require.Len(t, n.disk.state[0].values, 3)
		require.Equal(t, r.nodes[0].disk.state[0].values, n.disk.state[0].values)
	}
}

func TestSlowJoinerRepeatsTheJumpInALaterEpoch(t *testing.T) {
	r := opened(t)
	n3 := r.nodes[2]
	n3.unsynced = true
	r.configure(r.raised())
	r.settle()
	require.Len(t, r.accept(0).Desired.InSync, 2)
	r.settle()
	r.put(0, "1", "new", 3, nil)
	r.pass(600 * time.Millisecond)
	n3.unsynced = false
	r.pass(time.Second)
	require.Empty(t, n3.fetches)
	require.EqualValues(t, testFloor+2, n3.core.partitions[0].applied)
}

func TestJoinerThatDoesNotRepeatTheJumpFetchesASnapshot(t *testing.T) {
	r := opened(t)
	r.put(0, "1", "old", 1, nil)
	r.settle()
	r.cut["n1→n3"] = true
	r.configure(r.raised())
	r.settle()
	clear(r.cut)
	p := r.nodes[0].core.partitions[0]
	p.member(r.nodes[0].core.ensurePeer(r.nodes[2].replica)).preJumpTail.jumpEpoch = 0 // an older release does not read it
	r.pass(time.Second)
	require.Empty(t, r.nodes[1].fetches)
	require.Len(t, r.nodes[2].fetches, 1)
}

// TestJumpIsNotSentBeforeItIsDurable checks that no joiner learns of a jump that a crash could undo. The joiner could
// otherwise enter the in-sync set with a commit point that the primary's disk lacks.
func TestJumpIsNotSentBeforeItIsDurable(t *testing.T) {
	r := outlived(t)
	clear(r.cut)
	n3 := r.nodes[2]
	n3.unsynced = true
	r.configure(r.overridden(3))
	r.settle()
	n3.core.Step(r.now, &Synced{Position: n3.records}) // the promise
	r.pass(time.Second)
	require.Greater(t, n3.core.partitions[0].lastSeq, uint64(testFloor))
	require.Empty(t, r.nodes[0].fetches)

	n3.unsynced = false
	r.settle()
	require.Len(t, r.nodes[0].fetches, 1)
}
