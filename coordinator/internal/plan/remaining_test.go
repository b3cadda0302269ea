package plan

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestJoinKeepsItsTotalWhileItsNodeIsAway(t *testing.T) {
	m := newMover(90)
	for _, node := range []ring.NodeID{"n1", "n2", "n3"} {
		m.table.Members = append(m.table.Members, ring.Member{Node: node, Store: 1, Weight: 100, State: ring.MemberUp})
	}
	m.move(10, time.Second)
	join := &kringv1.Operation{Id: 7, Kind: state.OpJoin, NodeId: "n3", State: state.OpRunning}
	progress := func(l *Remaining) [2]uint32 {
		p := l.Progress(join)
		return [2]uint32{p.GetCopiesLeft(), p.GetOperation().GetCopiesTotal()}
	}
	require.Equal(t, [2]uint32{80, 90}, progress(m.remaining(join)))

	m.table.Members[2].State = ring.MemberDown
	away := m.remaining(join)
	planned := away.Moves
	away.Moves, away.forecast = nil, func() forecast { return forecast{moves: planned} }
	require.Equal(t, [2]uint32{80, 90}, progress(away))
	require.Zero(t, away.Progress(join).GetEtaMillis())
	require.Equal(t, "waits: n3 is down: start it, or remove it", away.Progress(join).GetOperation().GetMessage())

	away.forecast = nil
	require.Equal(t, [2]uint32{50, 60}, progress(away), "a new leader tells the fair share")
}

// TestRateComesFromTheNodes: moves that end between two heartbeats have no rate of their own.
func TestRateComesFromTheNodes(t *testing.T) {
	m := newMover(90)
	join := &kringv1.Operation{Id: 7, Kind: state.OpJoin, NodeId: "n3", State: state.OpRunning}
	drain := &kringv1.Operation{Id: 8, Kind: state.OpDrain, NodeId: "n1", State: state.OpRunning}
	paused := &kringv1.Operation{Id: 9, Kind: state.OpDrain, NodeId: "n1", State: state.OpPaused}
	for op, want := range map[*kringv1.Operation]uint64{join: 30 << 20, drain: 32 << 20, paused: 0} {
		l := m.remaining(op)
		l.Received = map[ring.NodeID]uint64{"n3": 30 << 20, "n4": 2 << 20}
		require.Equal(t, want, l.Progress(op).GetBytesPerSecond(), op)
	}
}

// The rate of a young move covers less time than that of its node, and can exceed the rate of all moves.
func TestRateOfAnOperationIsPartOfTheTotal(t *testing.T) {
	m := newMover(90)
	m.change(0, []ring.Replica{copyOn("n3")}, []ring.Replica{copyOn("n1"), copyOn("n2")})
	for _, op := range []*kringv1.Operation{
		{Id: 7, Kind: state.OpJoin, NodeId: "n3", State: state.OpRunning},
		{Id: 8, Kind: state.OpDrain, NodeId: "n1", State: state.OpRunning},
	} {
		l := m.remaining(op)
		l.Received, l.Under[0] = map[ring.NodeID]uint64{"n3": 2 << 20}, Share{PerSecond: 3 << 20}
		require.EqualValues(t, 2<<20, l.Progress(op).GetBytesPerSecond(), op)
	}
}

func TestBytesOfAnotherNumberOfCopies(t *testing.T) {
	op := &kringv1.Operation{Kind: state.OpReplication}
	for replicas, want := range map[uint32]Share{2: {Copies: 16}, 3: {}, 5: {Copies: 32, Bytes: 320}} {
		l := &Remaining{Table: fiveNodes(t, 16), Bytes: func(ring.PartitionID) uint64 { return 10 }}
		l.Table.Settings.Replicas = replicas
		require.Equal(t, want, l.Of(op), replicas)
	}
}

// TestTimeFollowsTheBytes: the last of 1,000 copies has 6,400 MiB, and all others are empty.
func TestTimeFollowsTheBytes(t *testing.T) {
	m := newMover(1000)
	m.move(900, 20*time.Millisecond)
	left := func(received uint64) uint64 {
		l := m.remaining()
		l.Control.Rebalance, l.CopyCost, l.Received = state.WithDefaults(nil), 256<<10, map[ring.NodeID]uint64{"n3": received}
		for i := range l.Moves {
			l.Moves[i].Bytes = 0
		}
		l.Moves[len(l.Moves)-1].Bytes = 6400 << 20
		return l.MillisLeft()
	}
	near(t, 100*time.Second, left(1000)) // the rate limit is 64 MiB/s
	m.move(99, 20*time.Millisecond)
	m.change(999, []ring.Replica{copyOn("n3")}, m.table.Partitions[999].InSync)
	for range 10 {
		m.now = m.now.Add(time.Second)
		m.pace.observeTable(m.table, m.now)
	}
	near(t, 400*time.Second, left(16<<20))
}

func TestACopyThatWaitsToBeDroppedHasNoBytesLeft(t *testing.T) {
	m := newMover(3)
	m.change(0, nil, []ring.Replica{copyOn("n1"), copyOn("n2"), copyOn("n3")})
	l := &Remaining{Table: m.table, Bytes: func(id ring.PartitionID) uint64 { return []uint64{1000, 10, 1}[id] }}
	require.Equal(t, Share{Copies: 3, Bytes: 11}, l.Of(drainOf("n1")))
}

func TestProgressWithoutAPlan(t *testing.T) {
	op := drainOf("n1")
	op.CopiesTotal, op.BytesTotal, op.Moved = 5, 500, &kringv1.Amount{Copies: 2, Bytes: 100}
	p := (&Remaining{Table: newMover(3).table}).Progress(op)
	require.Equal(t, []uint64{3, 400}, []uint64{uint64(p.GetCopiesLeft()), p.GetBytesLeft()}, "a new leader knows no sizes yet")
}

// TestNewLeaderKeepsTheProgress has a first plan from the space on the disks, while the data is still in the logs.
func TestNewLeaderKeepsTheProgress(t *testing.T) {
	op := drainOf("n1")
	op.CopiesTotal, op.BytesTotal, op.Moved = 5, 5<<20, &kringv1.Amount{Copies: 2, Bytes: 2 << 20}
	l := &Remaining{Table: newMover(3).table, planVersion: 1, peaks: &progressPeaks{byOperation: map[uint64]account{}}}
	l.Control.Open = []*kringv1.Operation{op}
	for _, size := range []uint64{1000, 2 << 20} {
		l.Bytes, l.sizesAreGuessed = func(ring.PartitionID) uint64 { return size }, size == 1000
		p := l.Progress(op)
		message := p.GetOperation().GetMessage()
		require.Equal(t, 3*max(size, 1<<20), p.GetBytesLeft())
		require.NotContains(t, message, "progress fell")
		require.Equal(t, l.sizesAreGuessed, strings.Contains(message, "is an estimate"), message)
	}
}

func TestMinimumOfAWeight(t *testing.T) {
	m := newMover(10)
	m.table.Members = make([]ring.Member, 2)
	took := int64(6000)
	left := func() *Remaining {
		return &Remaining{
			Table: m.table, Bytes: func(ring.PartitionID) uint64 { return 100 }, CopyCost: 25, Now: time.UnixMilli(took),
			Control: state.Control{Rebalance: &kringv1.Rebalance{NodeBytesPerSecond: 50}},
		}
	}
	op := &kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Moved: &kringv1.Amount{}}
	left().Count(op)
	m.move(4, 0)
	least := left().Minimum(op)
	require.Equal(t, []uint64{4, 400, 5000}, []uint64{uint64(least.GetCopies()), least.GetBytes(), least.GetMillis()})
	took = 4000
	require.Zero(t, left().Minimum(op).GetMillis(), "a time that the operation has beaten is no minimum")
}
