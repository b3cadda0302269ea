package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

func (r *rig) putSize(token string, size int, timeout time.Duration) {
	r.nodes[0].core.Step(r.now, &Propose{
		Token: token, Epoch: 1, Deadline: r.now.add(timeout),
		Entry: &entry.Entry{Op: entry.OpPut, Key: []byte(token), Value: make([]byte, size)},
	})
}

// transit tells n1 about its links to both followers.
func (r *rig) transit(oldest, moved Time) {
	for _, n := range r.nodes[1:] {
		r.nodes[0].core.Step(r.now, &Transit{Peer: n.replica, Oldest: oldest, Moved: moved})
	}
}

func TestEntryOnItsWayIsNeitherRepeatedNorBlamedOnTheDisk(t *testing.T) {
	r := threeOpen(t)
	r.nodes[2].unsynced = true
	r.putSize("a", bulkThresholdBytes, time.Minute)
	r.settle()
	r.transit(r.now, 0)
	r.pass(10 * time.Second)
	require.Empty(t, r.nodes[0].changes)
	require.False(t, r.nodes[0].core.partitions[0].members[1].resent)

	r.transit(0, 0) // it has arrived
	r.pass(700 * time.Millisecond)
	r.transit(r.now.add(-time.Second), 0) // its repetition excuses nothing
	r.pass(500 * time.Millisecond)
	require.Equal(t, "n3 syncs nothing", r.nodes[0].changes[0].Reason)
}

func TestProgressExcusesSilenceForALimitedTime(t *testing.T) {
	for progress, want := range map[time.Duration]time.Duration{0: 0, 2 * time.Second: 2 * time.Second, time.Hour: maxLinkQueueDelay} {
		r := threeOpen(t)
		began := r.now
		for r.cut["n3→n1"] = true; len(r.nodes[0].changes) == 0 && r.now < began.add(time.Minute); r.pass(tickEvery) {
			r.transit(0, min(r.now, began.add(progress)))
		}
		require.InDelta(t, want+750*time.Millisecond, time.Duration(r.now-began), float64(300*time.Millisecond))
	}
}

func TestOneDirectionExcusesAShortStallOfTheOther(t *testing.T) {
	for progress, want := range map[time.Duration]time.Duration{0: 0, time.Hour: maxOneWayStall} {
		r := threeOpen(t)
		began := r.now
		for r.cut["n3→n1"] = true; len(r.nodes[0].changes) == 0 && r.now < began.add(time.Minute); r.pass(tickEvery) {
			r.nodes[0].core.Step(r.now, &Transit{Peer: r.nodes[2].replica, OneWay: min(r.now, began.add(progress))})
		}
		require.InDelta(t, want+750*time.Millisecond, time.Duration(r.now-began), float64(300*time.Millisecond))
	}
}

func TestDiskIsBlamedOnlyIfLaterAnswersArrive(t *testing.T) {
	for queued, want := range map[time.Duration]time.Duration{0: time.Second, 3 * time.Second: 3 * time.Second, time.Hour: maxLinkQueueDelay + time.Second} {
		r := threeOpen(t)
		began := r.now
		r.nodes[2].unsynced = true
		r.putSize("a", 1, time.Minute)
		for r.settle(); len(r.nodes[0].changes) == 0 && r.now < began.add(time.Minute); r.pass(tickEvery) {
			r.cut["n3→n1"] = r.now < began.add(queued)
			r.transit(0, r.now.add(-4*tickEvery)) // large pieces arrive seldom, so the entry is repeated
		}
		require.InDelta(t, want, time.Duration(r.now-began), float64(400*time.Millisecond), "answers wait for %v", queued)
	}
}

func TestFullLinkHoldsAndThenRefusesLargeWrites(t *testing.T) {
	r := threeOpen(t)
	r.room = &Room{Small: 1}
	r.putSize("small", 100, time.Minute)
	r.putSize("large", bulkThresholdBytes, time.Minute)
	r.transit(r.now, 0)
	r.pass(3 * time.Second)
	require.Equal(t, "small: ok version 2", r.told(0))

	r.putSize("hasty", bulkThresholdBytes, 5*time.Second)
	r.putSize("patient", bulkThresholdBytes, time.Minute)
	r.putSize("tiny", 1, 5*time.Second)
	r.settle()
	require.Equal(t, "hasty: busy", r.told(0))
	r.room.Bulk = 1
	r.pass(time.Second)
	require.Equal(t, "large: ok version 3; patient: ok version 4; tiny: ok version 5", r.told(0))
	require.Empty(t, r.nodes[0].changes)
}

func TestMessagesPassALargeOneOfAnotherTransaction(t *testing.T) {
	large := &txn.Message{Kind: txn.Vote, Run: entry.RunID{Number: 1}, States: []entry.State{{Value: make([]byte, bulkThresholdBytes)}}}
	same, other := &txn.Message{Kind: txn.Ask, Run: large.Run}, &txn.Message{Kind: txn.Ask, Run: entry.RunID{Number: 2}}
	var q peer
	for _, m := range []*txn.Message{large, large, same, other} {
		q.messages.push(m)
		q.messageBytes += m.Bytes()
	}
	collect := func(room Room) []*txn.Message {
		var f Frame
		q.collectMessages(&f, 1<<20, &frameBudget{Room: &room})
		return f.Messages
	}
	require.Equal(t, []*txn.Message{other}, collect(Room{Small: 1000}))
	require.Equal(t, []*txn.Message{large, same}, collect(Room{Small: 1000, Bulk: 1 << 20}), "the repetition is dropped")
	require.Zero(t, q.messageBytes)
}

func TestPartitionsTakeTurnsOnAFullLink(t *testing.T) {
	for _, size := range []int{100, bulkThresholdBytes} {
		r := threeOpen(t)
		quiet := r.partition(1, 0)
		quiet.ID = 1
		r.configure(quiet)
		r.pass(2 * time.Second)
		r.room = &Room{}
		for range 100 {
			r.putSize("backlog", size, time.Minute)
		}
		r.transit(r.now, 0)
		r.pass(3 * time.Second)
		primary := r.nodes[0].core
		turn := func() (served ring.PartitionID) {
			for _, follower := range r.nodes[1:] {
				f := Frame{Room: &Room{Small: 1, Bulk: 1}}
				_, err := primary.Collect(r.now, follower.replica, &f)
				require.NoError(t, err)
				require.Len(t, f.Appends, 1)
				served = f.Appends[0].Partition
			}
			return served
		}
		writeQuiet := func(size int) {
			primary.Step(r.now, &Propose{
				Token: "quiet", Partition: 1, Epoch: 1, Deadline: r.now.add(5 * time.Second),
				Entry: &entry.Entry{Op: entry.OpPut, Key: []byte("k"), Value: make([]byte, size)},
			})
			r.settle()
		}
		writeQuiet(bulkThresholdBytes)
		require.Equal(t, "quiet: busy", r.told(0), "no partition has had a turn for 3 s")

		turn()
		r.pass(tickEvery)
		r.putSize("behind the backlog", bulkThresholdBytes, 5*time.Second)
		writeQuiet(size)
		require.Equal(t, "behind the backlog: busy", r.told(0))
		require.Equal(t, []ring.PartitionID{0, 1, 0, 0}, []ring.PartitionID{turn(), turn(), turn(), turn()})
	}
}
