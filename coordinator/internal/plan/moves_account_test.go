package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The last copy of a drain has 1 GiB, and its joiner has received twice as much.
func TestProgressFollowsTheAccount(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		copyMiB, logMiB, sent, written uint64
		want                           time.Duration // 0: no remaining time
		message                        string
	}{
		"without writes":      {copyMiB: 100, sent: 2, want: 50 * time.Second},
		"during the snapshot": {copyMiB: 100, logMiB: 50, sent: 2, written: 4, want: 112 * time.Second, message: "--node-rate 8M would suffice"},
		"it catches up":       {logMiB: 100, sent: 2, written: 1, want: 100 * time.Second},
		"it falls behind":     {logMiB: 100, sent: 2, written: 3, message: "so the moves of n2 must exceed it; --node-rate 8M would suffice"},
	} {
		m, op := newMover(1), drainOf("n1")
		m.change(0, []ring.Replica{copyOn("n3")}, m.table.Partitions[0].InSync)
		for _, node := range []ring.NodeID{"n1", "n2", "n3"} {
			m.table.Members = append(m.table.Members, ring.Member{Node: node, Store: 1, State: ring.MemberUp})
		}
		m.now = m.now.Add(time.Minute)
		m.pace.setMoveAccounts(moveAccounts{0: {{sender: "n2", MoveAccount: &kringv1.MoveAccount{
			To: "n3", Begun: true, CopyBytes: c.copyMiB * mib, LogBytes: c.logMiB * mib, SentBytesPerSecond: c.sent * mib, WrittenBytesPerSecond: c.written * mib,
		}}}})
		l := m.remaining(op)
		l.Moves[0].UnderWay, l.Under[0] = true, Share{Bytes: 2 << 30, PerSecond: c.sent * mib}
		l.Bytes, l.Control.Rebalance = func(ring.PartitionID) uint64 { return 1 << 30 }, state.WithDefaults(&kringv1.Rebalance{NodeBytesPerSecond: 2 * mib})
		p := l.Progress(op)
		require.Equal(t, (c.copyMiB+c.logMiB)*mib, p.GetBytesLeft(), name)
		require.InDelta(t, c.want.Milliseconds(), p.GetEtaMillis(), 1000, name)
		require.Equal(t, c.message == "", p.GetOperation().GetMessage() == "", name)
		require.Contains(t, p.GetOperation().GetMessage(), c.message, name)
	}
}

func TestAccountsAreReported(t *testing.T) {
	table, _, _ := movesTable(t)
	m, settings := NewMoves(), state.WithDefaults(&kringv1.Rebalance{NodeBytesPerSecond: 100 << 10})
	report := func(a *kringv1.MoveAccount) *kringv1.GetRebalanceResponse {
		sender := movesBeat("n1", 0, 0)
		sender.MoveAccounts = []*kringv1.MoveAccount{a, {Partition: 5, To: "n4", Begun: true, WrittenBytesPerSecond: 1 << 30}} // its joiner reports no move
		m.Heard(sender, movesBegun)
		m.Heard(movesBeat("n4", 0, 0, &kringv1.TransferProgress{From: &kringv1.Replica{NodeId: "n1"}, BytesDone: 70, BytesTotal: 70}), movesBegun)
		m.Look(table, viewOf(table, Healthy), settings, movesBegun)
		var r kringv1.GetRebalanceResponse
		m.Report(&r, movesBegun)
		return &r
	}
	r := report(&kringv1.MoveAccount{To: "n4", Begun: true, LogBytes: 30, WrittenBytesPerSecond: 50 << 10})
	require.EqualValues(t, 100, r.GetTransfers()[0].GetBytesTotal())
	require.Empty(t, r.GetOutrun())
	r = report(&kringv1.MoveAccount{To: "n4", Begun: true, HurryBytesPerSecond: 50 << 10})
	require.Equal(t, "the disk space of n1, for which its moves hurry", r.GetLimitedBy())
	r = report(&kringv1.MoveAccount{To: "n4", Begun: true, HurryBytesPerSecond: 300 << 10})
	require.Contains(t, r.GetOutrun(), "--node-rate 512K would suffice")
	require.Contains(t, r.GetLimitedBy(), r.GetOutrun())
}

func TestOperationThatWaitsHasNoRemainingTime(t *testing.T) {
	m, op := newMover(90), drainOf("n1")
	for _, node := range []ring.NodeID{"n1", "n2", "n3"} {
		m.table.Members = append(m.table.Members, ring.Member{Node: node, Store: 1, State: ring.MemberUp})
	}
	m.move(10, time.Second)
	require.Positive(t, m.remaining(op).Progress(op).GetEtaMillis())
	m.table.Members[1].State = ring.MemberDown
	l := m.remaining(op)
	require.Contains(t, l.Progress(op).GetOperation().GetMessage(), "waits: n2 is down")
	require.Zero(t, l.Progress(op).GetEtaMillis())
	require.Zero(t, l.MillisLeft())
}

func TestRereplicationsDisplaceOtherMovesButNoBackups(t *testing.T) {
	table, source, other := movesTable(t)
	m, full := NewMoves(), movesSettings().GetNodeBytesPerSecond()
	m.Heard(movesBeat("n4", 0, 0, &kringv1.TransferProgress{Partition: 0}), movesBegun)
	m.Look(table, viewOf(table, Healthy), movesSettings(), movesBegun)
	require.Equal(t, []uint64{full / 16, full / 2}, []uint64{m.Limits(source).GetBytesPerSecond(), m.Limits(other).GetBytesPerSecond()})
	m.Heard(&kringv1.HeartbeatRequest{Id: string(source), BackingUp: true}, movesBegun)
	require.Equal(t, full/2, m.Limits(source).GetBytesPerSecond())
}

func TestWaitingRereplicationDisplacesNoMove(t *testing.T) {
	table, source, _ := movesTable(t)
	m, full, now := NewMoves(), movesSettings().GetNodeBytesPerSecond(), movesBegun
	rateIn := func(phase kringv1.TransferProgress_Phase) uint64 {
		now = now.Add(2 * moveIdleTimeout)
		m.Heard(movesBeat("n4", 0, 0, &kringv1.TransferProgress{Phase: phase}), now)
		m.Look(table, viewOf(table, Healthy), movesSettings(), now)
		return m.Limits(source).GetBytesPerSecond()
	}
	require.Equal(t, full/16, rateIn(kringv1.TransferProgress_PHASE_WAITING), "it is about to begin")
	require.Equal(t, full, rateIn(kringv1.TransferProgress_PHASE_WAITING))
	require.Equal(t, full/16, rateIn(kringv1.TransferProgress_PHASE_SNAPSHOT))
}

func TestChangeOfCopiesWaitsBesideOtherMoves(t *testing.T) {
	table := &ring.Table{Settings: ring.Settings{Replicas: 2}, Partitions: []ring.Partition{
		{ID: 0, InSync: []ring.Replica{copyOn("n1")}, Joining: []ring.Replica{copyOn("n3")}},
		{ID: 1, InSync: []ring.Replica{copyOn("n1"), copyOn("n2")}, Joining: []ring.Replica{copyOn("n3")}},
	}, Members: []ring.Member{{Node: "n3", Store: 1, State: ring.MemberUp}}}
	l, op := &Remaining{Table: table}, &kringv1.Operation{Kind: kringv1.OperationKind_OPERATION_KIND_SET_REPLICATION}
	require.Empty(t, l.waitMessage(op, l.Of(op)))
	l.Unopened = map[ring.PartitionID]string{0: "n1 has restarted"}
	require.Equal(t, "waits: n1 has restarted", l.waitMessage(op, l.Of(op)))
}

// With groups, an operation ends only when the whole plan rests.
func TestJoinNamesTheDeadNodeOfAnotherGroup(t *testing.T) {
	table := &ring.Table{Settings: ring.Settings{GroupSize: 3}, Members: []ring.Member{
		{Node: "n1", Store: 1, State: ring.MemberDown}, {Node: "n2", Store: 1, State: ring.MemberUp},
	}}
	l := &Remaining{Table: table, View: View{"n1": {Health: Failed}, "n2": {Health: Healthy}}, planIsCurrent: true, hasStepsLeft: true}
	op := &kringv1.Operation{Kind: kringv1.OperationKind_OPERATION_KIND_JOIN, NodeId: "n2"}
	require.False(t, l.Done(op))
	require.Contains(t, l.waitMessage(op, l.Of(op)), "n1 is down")
	l.hasStepsLeft = false
	require.True(t, l.Done(op))
	require.Empty(t, l.waitMessage(op, l.Of(op)))
}

func TestMoveOfAnUnopenedPartitionWaits(t *testing.T) {
	m, op := newMover(90), drainOf("n1")
	for _, node := range []ring.NodeID{"n1", "n2", "n3"} {
		m.table.Members = append(m.table.Members, ring.Member{Node: node, Store: 1, State: ring.MemberUp})
	}
	m.move(89, time.Second)
	l := m.remaining(op)
	last := &m.table.Partitions[l.Moves[0].Partition]
	last.Joining = []ring.Replica{{Node: "n3", Store: 1}}
	p := l.Progress(op)
	require.EqualValues(t, 1, p.GetCopiesMoving())
	require.Empty(t, p.GetOperation().GetMessage())

	l.Unopened = map[ring.PartitionID]string{last.ID: "n1 has restarted"}
	p = l.Progress(op)
	require.Equal(t, "waits: n1 has restarted", p.GetOperation().GetMessage())
	require.Zero(t, p.GetEtaMillis())
}

// At the lowest rate, a sender needs 4 s for the fixed cost of each copy. The snapshots of five tiny copies are open.
func TestRemainingTimeCountsEachFixedCostOnce(t *testing.T) {
	for paid, want := range map[int]time.Duration{1: 20 * time.Second, 4: 8 * time.Second, 5: 4 * time.Second} {
		m, open := newMover(5), moveAccounts{}
		for id := range 5 {
			m.change(id, []ring.Replica{copyOn("n3")}, m.table.Partitions[id].InSync)
			open[ring.PartitionID(id)] = []moveAccount{{sender: "n2", MoveAccount: &kringv1.MoveAccount{To: "n3", Begun: true}}}
		}
		m.now = m.now.Add(time.Duration(paid) * 4 * time.Second)
		m.pace.setMoveAccounts(open)
		l := m.remaining()
		l.Control.Rebalance, l.CopyCost = state.WithDefaults(&kringv1.Rebalance{NodeBytesPerSecond: 64 << 10}), 256<<10
		for i := range l.Moves {
			l.Moves[i].UnderWay = true
		}
		for id := range paid {
			l.Under[ring.PartitionID(id)] = Share{Bytes: 1000, PerSecond: 100}
		}
		near(t, want, l.MillisLeft())
	}
}

func TestRemainingTimeCoversTheBytesOfEachMove(t *testing.T) {
	for want, a := range map[time.Duration]*kringv1.MoveAccount{
		64 * time.Second: {LogBytes: 64 << 20},
		32 * time.Second: {CopyBytes: 64 << 20, HurryBytesPerSecond: 1 << 20},
	} {
		m := newMover(1)
		m.change(0, []ring.Replica{copyOn("n3")}, m.table.Partitions[0].InSync)
		m.now, a.To, a.Begun = m.now.Add(time.Minute), "n3", true
		m.pace.setMoveAccounts(moveAccounts{0: {{sender: "n2", MoveAccount: a}}})
		l := m.remaining()
		l.Control.Rebalance = state.WithDefaults(&kringv1.Rebalance{NodeBytesPerSecond: 1 << 20})
		l.Moves[0].UnderWay, l.Under[0] = true, Share{Bytes: 1000, PerSecond: 1 << 30}
		near(t, want, l.MillisLeft())
	}
}
