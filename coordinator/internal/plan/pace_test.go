package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// mover moves the copies of n1 to n3, one partition after the other.
type mover struct {
	pace  Pace
	table *ring.Table
	now   time.Time
	moved int
}

func newMover(partitions int) *mover {
	t := &ring.Table{Version: 1, Settings: ring.Settings{Partitions: uint32(partitions), Replicas: 2}}
	for i := range partitions {
		t.Partitions = append(t.Partitions, ring.Partition{ID: ring.PartitionID(i), Epoch: 1, Primary: copyOn("n2"),
			InSync: []ring.Replica{copyOn("n1"), copyOn("n2")}})
	}
	m := &mover{table: t, now: epochStart}
	m.pace.observeTable(t, m.now)
	return m
}

func copyOn(node string) ring.Replica { return ring.Replica{Node: ring.NodeID(node), Store: 1} }

func (m *mover) change(p int, joining, inSync []ring.Replica) {
	next := *m.table
	next.Version++
	next.Partitions = append([]ring.Partition(nil), m.table.Partitions...)
	next.Partitions[p].Epoch++
	next.Partitions[p].Joining, next.Partitions[p].InSync = joining, inSync
	m.table = &next
	m.pace.observeTable(m.table, m.now)
}

// move moves copies, each of which takes a given time.
func (m *mover) move(copies int, each time.Duration) {
	for range copies {
		m.change(m.moved, []ring.Replica{copyOn("n3")}, []ring.Replica{copyOn("n1"), copyOn("n2")})
		for end := m.now.Add(each); m.now.Before(end); {
			m.now = m.now.Add(min(limitsRefreshInterval, end.Sub(m.now)))
			m.pace.observeTable(m.table, m.now)
		}
		m.change(m.moved, nil, []ring.Replica{copyOn("n2"), copyOn("n3")})
		m.moved++
	}
}

func (m *mover) remaining(ops ...*kringv1.Operation) *Remaining {
	l := &Remaining{Table: m.table, Pace: &m.pace, Now: m.now, Control: state.Control{Open: ops}, Under: map[ring.PartitionID]Share{}}
	for _, op := range ops {
		l.planVersion = max(l.planVersion, op.GetId())
	}
	for i := m.moved; i < len(m.table.Partitions); i++ {
		l.Moves = append(l.Moves, Move{Partition: ring.PartitionID(i), From: copyOn("n1"), To: copyOn("n3"), Bytes: 1 << 30})
	}
	return l
}

func threeMembers() (all []ring.Member) {
	for _, id := range []ring.NodeID{"n1", "n2", "n3"} {
		all = append(all, ring.Member{Node: id, Store: 1, Weight: 100, State: ring.MemberUp})
	}
	return all
}

func drainOf(node string) *kringv1.Operation {
	return &kringv1.Operation{Id: 1, Kind: state.OpDrain, NodeId: node, State: state.OpRunning, StartedUnixMillis: epochStart.UnixMilli()}
}

func near(t *testing.T, want time.Duration, millis uint64) {
	t.Helper()
	require.InEpsilon(t, float64(want.Milliseconds()), float64(millis), 0.2)
}

func TestPaceOfSmallCopies(t *testing.T) {
	m := newMover(1000)
	require.Zero(t, m.remaining().MillisLeft(), "nothing has finished")
	m.move(200, 50*time.Millisecond)
	near(t, 40*time.Second, m.remaining().MillisLeft())

	m.move(200, 100*time.Millisecond) // the estimate follows a slower pace within the window
	near(t, 60*time.Second, m.remaining().MillisLeft())
}

func TestPaceOfLargeCopies(t *testing.T) {
	m := newMover(100)
	m.move(20, 30*time.Second)
	near(t, 40*time.Minute, m.remaining().MillisLeft())
}

func TestPaceStartsAgainAfterAPause(t *testing.T) {
	m := newMover(1000)
	m.move(100, 100*time.Millisecond)
	m.now = m.now.Add(time.Hour)
	m.pace.observeTable(m.table, m.now)
	require.Zero(t, m.remaining().MillisLeft())
	m.move(100, 100*time.Millisecond)
	near(t, 80*time.Second, m.remaining().MillisLeft())
}

func TestASidelinedCopyIsNoMove(t *testing.T) {
	m := newMover(100)
	m.table.Members = []ring.Member{{Node: "n3"}, {Node: "n4", Sidelined: true}}
	m.change(99, []ring.Replica{copyOn("n4")}, m.table.Partitions[99].InSync)
	for range 3600 {
		m.now = m.now.Add(time.Second)
		m.pace.observeTable(m.table, m.now)
	}
	m.move(4, 5*time.Second)
	near(t, 8*time.Minute, m.remaining().MillisLeft())
}

func TestNoRemainingTimeBeforeThePlan(t *testing.T) {
	m, op := newMover(100), drainOf("n1")
	m.table.Members = threeMembers()
	m.move(50, 100*time.Millisecond)
	l := m.remaining(op)
	near(t, 5*time.Second, l.Progress(op).GetEtaMillis())
	l.planVersion--
	require.Zero(t, l.Progress(op).GetEtaMillis())
	require.Zero(t, l.MillisLeft())
}

func TestDrainSaysThatItWaitsForARereplication(t *testing.T) {
	m, op := newMover(2), drainOf("n1")
	m.table.Members = threeMembers()
	m.change(0, []ring.Replica{copyOn("n3")}, m.table.Partitions[0].InSync)
	progress := m.remaining(op).Progress(op)
	require.EqualValues(t, 1, progress.GetCopiesMoving())
	require.Empty(t, progress.GetOperation().GetMessage())

	m.table.Settings.Replicas = 3 // so n3 takes the place of a lost copy
	progress = m.remaining(op).Progress(op)
	require.Equal(t, "waits: re-replications come first: copies on n3 are not in sync yet", progress.GetOperation().GetMessage())
}

func TestPaceStartsAgainAtAnotherLimit(t *testing.T) {
	m := newMover(1000)
	m.pace.setRateLimit(2)
	m.move(500, 10*time.Millisecond)
	m.pace.setRateLimit(2)
	m.move(1, 10*time.Millisecond)
	near(t, 5*time.Second, m.remaining().MillisLeft())
	m.pace.setRateLimit(1)
	m.move(1, time.Second)
	require.Zero(t, m.remaining().MillisLeft())
	m.move(3, time.Second)
	near(t, 495*time.Second, m.remaining().MillisLeft())
}

// TestPaceBeforeTheFirstCopy uses the byte rate only for copies that take so long that they must be large.
func TestPaceBeforeTheFirstCopy(t *testing.T) {
	m := newMover(2)
	m.change(0, []ring.Replica{copyOn("n3")}, m.table.Partitions[0].InSync)
	left := func() uint64 {
		l := m.remaining()
		l.Under[0] = Share{Bytes: 1 << 29, PerSecond: 1 << 26}
		return l.MillisLeft()
	}
	m.now = m.now.Add(time.Second)
	m.pace.observeTable(m.table, m.now)
	require.Zero(t, left())
	for range 5 {
		m.now = m.now.Add(time.Second)
		m.pace.observeTable(m.table, m.now)
	}
	near(t, 24*time.Second, left())
}

func TestPaceOfOperations(t *testing.T) {
	m := newMover(1000)
	m.move(200, 50*time.Millisecond)
	drain, other := drainOf("n1"), drainOf("n4")

	only := m.remaining(drain)
	require.Equal(t, only.MillisLeft(), only.Progress(drain).GetEtaMillis(), "one operation has the same time as the whole")
	near(t, 40*time.Second, only.MillisLeft())

	both := m.remaining(drain, other)
	near(t, 40*time.Second, both.Progress(drain).GetEtaMillis())
	require.Zero(t, both.Progress(other).GetEtaMillis(), "it has no copies")

	drain.State = state.OpPaused
	require.Zero(t, m.remaining(drain).Progress(drain).GetEtaMillis())

	drain.State = state.OpRunning
	paused := m.remaining(drain)
	paused.Control.Rebalance = &kringv1.Rebalance{Paused: true}
	require.Zero(t, paused.MillisLeft())
}

// TestPaceForgets: a new leader must not measure from an old partition map.
func TestPaceForgets(t *testing.T) {
	m := newMover(100)
	m.move(50, 50*time.Millisecond)
	m.pace.reset()
	m.pace.observeTable(m.table, m.now)
	require.Zero(t, m.remaining().MillisLeft())
}

// TestProgressBeforeThePlan: a plan that is older than an operation has no moves for it. That is no progress.
func TestProgressBeforeThePlan(t *testing.T) {
	m := newMover(4)
	op := &kringv1.Operation{Id: 8, Kind: state.OpUndrain, NodeId: "n3", State: state.OpRunning, CopiesTotal: 3, BytesTotal: 300}
	progress := func(planned uint64) *kringv1.OperationProgress {
		p := Planner{input: &Input{Table: m.table}, plan: &Plan{tableVersion: planned, staleness: targetsOutdated}}
		l := &Remaining{Table: m.table}
		p.Tell(l)
		return l.Progress(op)
	}
	require.EqualValues(t, 3, progress(7).GetCopiesLeft())
	require.EqualValues(t, 300, progress(7).GetBytesLeft())
	require.Zero(t, progress(8).GetCopiesLeft())
}
