package coordinator

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

func (p *process) operations() kringv1.OperationsServiceClient {
	return kringv1.NewOperationsServiceClient(p.conn)
}

// serveCopies simulates the primaries: joiners catch up immediately, and requested handovers take place. It pauses
// while the returned channel is full, so that processes can be stopped and started.
func (c *cluster) serveCopies() chan struct{} {
	c.t.Helper()
	working := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(20 * time.Millisecond)
		defer ticker.Stop()
		for ctx.Err() == nil {
			working <- struct{}{}
			c.leader().serveOnce(ctx)
			<-working
			select {
			case <-ctx.Done():
			case <-ticker.C:
			}
		}
	})
	c.t.Cleanup(func() { cancel(); wg.Wait() })
	return working
}

func (p *process) serveOnce(ctx context.Context) {
	table := p.coordinator.mapFeed.table()
	asks := map[ring.Replica][]*kringv1.ChangePartitionsRequest_Change{}
	for i := range table.Partitions {
		q := table.Partitions[i].Clone()
		if len(q.Joining) == 0 {
			continue
		}
		q.InSync, q.Joining = append(q.InSync, q.Joining...), nil
		asks[q.Primary] = append(asks[q.Primary], &kringv1.ChangePartitionsRequest_Change{
			ExpectedEpoch: uint64(q.Epoch), Desired: ringpb.FromPartition(&q), Reason: "caught up",
		})
	}
	for i := range table.Members {
		r := table.Members[i].Replica()
		for _, h := range p.coordinator.handovers.Of(r) {
			q := table.Partitions[h.GetPartition()].Clone()
			if uint64(q.Epoch) != h.GetEpoch() {
				continue
			}
			q.Primary, q.Released = ringpb.ToReplica(h.GetTo()), true
			asks[r] = append(asks[r], &kringv1.ChangePartitionsRequest_Change{
				ExpectedEpoch: h.GetEpoch(), Desired: ringpb.FromPartition(&q), Reason: "handed over",
			})
		}
	}
	for by, changes := range asks {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		_, _ = p.client().ChangePartitions(ctx, &kringv1.ChangePartitionsRequest{ // a refused change is repeated
			ClusterId: table.Settings.ClusterID, AskedBy: ringpb.FromReplica(by), Changes: changes,
		})
		cancel()
	}
}

// ask repeats a call at all coordinators in turn until the answer is final.
func ask[Response any](c *cluster, call func(ctx context.Context, p *process) (Response, error)) (Response, error) {
	c.t.Helper()
	var resp Response
	var final error
	i := 0
	await.Until(c.t, "a final answer", func() bool {
		p := c.processes[i%len(c.processes)]
		i++
		if !p.running() {
			return false
		}
		var err error
		resp, err = call(timeout(c.t), p)
		final = kverr.FromGRPC(err)
		return final == nil || !kverr.Retryable(kverr.CodeOf(final))
	})
	return resp, final
}

func (c *cluster) start(req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error) {
	c.t.Helper()
	return ask(c, func(ctx context.Context, p *process) (*kringv1.StartOperationResponse, error) {
		return p.operations().StartOperation(ctx, req)
	})
}

func (c *cluster) change(id uint64, to kringv1.OperationState) (*kringv1.Operation, error) {
	c.t.Helper()
	resp, err := ask(c, func(ctx context.Context, p *process) (*kringv1.ChangeOperationResponse, error) {
		return p.operations().ChangeOperation(ctx, &kringv1.ChangeOperationRequest{Id: id, State: to})
	})
	return resp.GetOperation(), err
}

func (c *cluster) progress(id uint64) *kringv1.OperationProgress {
	c.t.Helper()
	resp, err := ask(c, func(ctx context.Context, p *process) (*kringv1.ListOperationsResponse, error) {
		return p.operations().ListOperations(ctx, &kringv1.ListOperationsRequest{Id: id})
	})
	require.NoError(c.t, err)
	require.Len(c.t, resp.GetOperations(), 1)
	return resp.GetOperations()[0]
}

func (c *cluster) done(id uint64) {
	c.t.Helper()
	await.Until(c.t, "the end of an operation", func() bool { return c.progress(id).GetOperation().GetState() == state.OpDone })
}

func (c *cluster) rebalance(r *kringv1.Rebalance) *kringv1.Rebalance {
	c.t.Helper()
	resp, err := ask(c, func(ctx context.Context, p *process) (*kringv1.SetRebalanceResponse, error) {
		return p.operations().SetRebalance(ctx, &kringv1.SetRebalanceRequest{Rebalance: r})
	})
	require.NoError(c.t, err)
	return resp.GetRebalance()
}

func (c *cluster) joined(i int) *fakeNode {
	c.t.Helper()
	n := newNode(i)
	_, err := n.register(c.t, c.leader())
	require.NoError(c.t, err)
	n.beat(c.t, c)
	return n
}

// settled waits until four nodes hold three copies of each partition and no more, and returns the copies by node.
func (c *cluster) settled() (held map[ring.NodeID]int) {
	c.t.Helper()
	await.Until(c.t, "the replaced copies to be dropped", func() bool {
		held = plan.CountCopies(c.leader().coordinator.mapFeed.table())
		return held["n1"]+held["n2"]+held["n3"]+held["n4"] == 16*3
	})
	return held
}

func drainOf(node string) *kringv1.StartOperationRequest {
	return &kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpDrain, NodeId: node}, Token: "drain " + node}
}

// TestOperations covers the whole life of nodes: one joins, and another one is drained while the leader dies, and then
// removed.
func TestOperations(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		c.form(3)
		working := c.serveCopies()
		_, err := c.start(drainOf("n1"))
		statetest.Refused(t, kverr.Conflict, err)
		c.joined(4)
		list, err := c.leader().operations().ListOperations(timeout(t), &kringv1.ListOperationsRequest{})
		require.NoError(t, err)
		require.Len(t, list.GetOperations(), 1)
		join := list.GetOperations()[0].GetOperation()
		require.Equal(t, state.OpJoin, join.GetKind())
		c.done(join.GetId())
		held := c.settled()
		require.InDelta(t, 12, held["n4"], 1, "its share of 16 partitions with 3 copies on 4 nodes: %v", held)

		dry := drainOf("n1")
		dry.DryRun = true
		before := c.leader().coordinator.mapFeed.table()
		dryRun, err := c.start(dry)
		require.NoError(t, err)
		require.Zero(t, dryRun.GetOperation().GetId())
		require.EqualValues(t, held["n1"], dryRun.GetPlan().GetCopies(), "each of its copies goes to the one node that has none")
		require.Same(t, before, c.leader().coordinator.mapFeed.table(), "nothing was decided")
		for _, m := range dryRun.GetPlan().GetMoves() {
			require.Equal(t, []string{"n1", "drain"}, []string{m.GetFrom(), m.GetReason()})
		}
		for _, n := range dryRun.GetPlan().GetNodes() {
			require.EqualValues(t, held[ring.NodeID(n.GetNodeId())], n.GetCopiesBefore())
			require.EqualValues(t, map[bool]int{true: 0, false: 16}[n.GetNodeId() == "n1"], n.GetCopiesAfter(), "%v", n)
		}

		// Pause the moves, so that the leader dies before the drain ends.
		require.EqualValues(t, state.DefaultTransfersPerNode, c.rebalance(&kringv1.Rebalance{Paused: true}).GetTransfersPerNode())
		started, err := c.start(drainOf("n1"))
		require.NoError(t, err)
		id := started.GetOperation().GetId()
		require.EqualValues(t, held["n1"], started.GetOperation().GetCopiesTotal())
		decisions := c.leader().coordinator.metrics.proposals.WithLabelValues("start_operation", codeLabel(nil))
		decided := testutil.ToFloat64(decisions)
		again, err := c.start(drainOf("n1"))
		require.NoError(t, err)
		require.Equal(t, id, again.GetOperation().GetId(), "the same token")
		require.InDelta(t, decided, testutil.ToFloat64(decisions), 0, "a retry is answered without a decision")
		other := drainOf("n2")
		other.Token = drainOf("n1").GetToken()
		_, err = c.start(other)
		statetest.Refused(t, kverr.IdempotencyMismatch, err)
		other = drainOf("n1")
		other.Token = ""
		_, err = c.start(other)
		statetest.Refused(t, kverr.Conflict, err)
		require.Contains(t, c.progress(id).GetOperation().GetMessage(), "kring rebalance resume")
		leader := c.leader()
		working <- struct{}{}
		leader.stop()
		require.Equal(t, state.OpRunning, c.progress(id).GetOperation().GetState())
		require.EqualValues(t, held["n1"], c.progress(id).GetCopiesLeft())
		leader.start()
		leader.dial()
		<-working
		c.rebalance(nil)
		c.done(id)
		require.Zero(t, plan.CountCopies(c.leader().coordinator.mapFeed.table())["n1"])
		_, err = c.change(id, state.OpCanceled)
		statetest.Refused(t, kverr.Conflict, err)
		_, err = c.change(id, state.OpFailed)
		statetest.Refused(t, kverr.BadRequest, err)

		removal, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n1"}, Token: "r"})
		require.NoError(t, err)
		c.done(removal.GetOperation().GetId())
		require.Nil(t, c.leader().coordinator.mapFeed.table().Member("n1"))
		old := newNode(1)
		old.member.BootCount = 2
		_, err = old.register(t, c.leader())
		statetest.Refused(t, kverr.WrongStore, err)
		require.ErrorContains(t, err, "delete the data directory")
	})
}

// TestRemovalOfSeveralNodes removes two nodes with one operation, which reports what it has moved.
func TestRemovalOfSeveralNodes(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 3)
		c.allReady()
		c.serveCopies()
		for i := range 5 {
			n := newNode(i + 1)
			_, err := n.register(t, c.leader())
			require.NoError(t, err)
			n.beat(t, c)
			if i == 2 {
				c.formed() // a node that registers earlier has no join to wait for
			}
		}
		await.Until(t, "the joins have ended", func() bool {
			left := c.leader().coordinator.remainingWork(time.Now())
			return len(left.Control.Open) == 0 && len(left.Moves) == 0
		})
		held := plan.CountCopies(c.leader().coordinator.mapFeed.table())
		started, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpRemove, NodeIds: []string{"n4", "n5"}}})
		require.NoError(t, err)
		c.done(started.GetOperation().GetId())
		require.Len(t, c.leader().coordinator.mapFeed.table().Members, 3)
		op := c.progress(started.GetOperation().GetId()).GetOperation()
		require.EqualValues(t, held["n4"]+held["n5"], op.GetMoved().GetCopies())
		require.EqualValues(t, held["n4"]+held["n5"], op.GetMinimum().GetCopies())
	})
}

// TestPauseAndCancel checks that a paused drain keeps the copies, that a resumed one moves them, and that an undrain
// gives them back.
func TestPauseAndCancel(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 3)
		c.form(3)
		c.serveCopies()
		c.joined(4)
		await.Until(t, "n4 has its share", func() bool {
			list, err := c.leader().operations().ListOperations(timeout(t), &kringv1.ListOperationsRequest{})
			require.NoError(t, err)
			if len(list.GetOperations()) != 1 || list.GetOperations()[0].GetOperation().GetState() != state.OpDone {
				return false
			}
			held := (&state.State{Table: c.leader().coordinator.mapFeed.table()}).CopiesOf("n4")
			require.Positive(t, held)
			require.EqualValues(t, held, list.GetOperations()[0].GetOperation().GetCopiesTotal())
			return true
		})
		c.settled() // the join ends before the other nodes drop the copies that n4 has replaced
		c.rebalance(&kringv1.Rebalance{Paused: true})
		started, err := c.start(drainOf("n2"))
		require.NoError(t, err)
		id := started.GetOperation().GetId()
		_, err = c.change(id, state.OpPaused)
		require.NoError(t, err)
		held := plan.CountCopies(c.leader().coordinator.mapFeed.table())["n2"]
		c.rebalance(nil)
		weights, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpWeight, NodeId: "n3", Weight: 100}})
		require.NoError(t, err)
		c.done(weights.GetOperation().GetId()) // so the planner has run since then
		require.Equal(t, held, plan.CountCopies(c.leader().coordinator.mapFeed.table())["n2"], "paused")
		op, err := c.change(id, state.OpRunning)
		require.NoError(t, err)
		require.Equal(t, state.OpRunning, op.GetState())
		c.done(id)
		undrain, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpUndrain, NodeId: "n2"}})
		require.NoError(t, err)
		c.done(undrain.GetOperation().GetId())
		require.InDelta(t, 12, plan.CountCopies(c.leader().coordinator.mapFeed.table())["n2"], 1)
	})
}

// TestCancelOfAJoin checks that a drain undoes a canceled join. Operators can see the drain and wait for it.
func TestCancelOfAJoin(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 3)
		c.form(3)
		c.serveCopies()
		c.rebalance(&kringv1.Rebalance{Paused: true})
		c.joined(4)
		list, err := c.leader().operations().ListOperations(timeout(t), &kringv1.ListOperationsRequest{})
		require.NoError(t, err)
		join := list.GetOperations()[0].GetOperation()
		require.Equal(t, []any{state.OpJoin, state.OpRunning}, []any{join.GetKind(), join.GetState()})
		for range 2 { // a repeated request does no harm
			op, err := c.change(join.GetId(), state.OpCanceled)
			require.NoError(t, err)
			require.Equal(t, []any{state.OpJoin, state.OpCanceled}, []any{op.GetKind(), op.GetState()})
			require.Contains(t, op.GetMessage(), "drain of n4")
		}
		list, err = c.leader().operations().ListOperations(timeout(t), &kringv1.ListOperationsRequest{})
		require.NoError(t, err)
		require.Len(t, list.GetOperations(), 2)
		drain := list.GetOperations()[0].GetOperation()
		require.Equal(t, []any{state.OpDrain, "n4"}, []any{drain.GetKind(), drain.GetNodeId()})
		c.rebalance(nil)
		c.done(drain.GetId())
		require.Zero(t, plan.CountCopies(c.leader().coordinator.mapFeed.table())["n4"])
		_, err = c.change(drain.GetId(), state.OpCanceled)
		statetest.Refused(t, kverr.Conflict, err)

		// A join cannot be canceled if the other nodes could not replace the node.
		c.rebalance(&kringv1.Rebalance{Paused: true})
		started, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpUndrain, NodeId: "n4"}})
		require.NoError(t, err)
		c.rebalance(nil)
		c.done(started.GetOperation().GetId())
		c.rebalance(&kringv1.Rebalance{Paused: true})
		c.joined(5)
		started, err = c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpReplication, Replicas: 5}})
		require.NoError(t, err)
		list, err = c.leader().operations().ListOperations(timeout(t), &kringv1.ListOperationsRequest{})
		require.NoError(t, err)
		second := list.GetOperations()[1].GetOperation()
		require.Equal(t, []any{state.OpJoin, "n5"}, []any{second.GetKind(), second.GetNodeId()})
		_, err = c.change(second.GetId(), state.OpCanceled)
		statetest.Refused(t, kverr.Conflict, err)
		require.ErrorContains(t, err, "to take n5 away 5 others must be up")
		require.Equal(t, state.OpRunning, c.progress(started.GetOperation().GetId()).GetOperation().GetState())
	})
}

// TestProgressOfAJoin checks that the progress of a join follows from the partition map, so that it continues under the
// next leader.
func TestProgressOfAJoin(t *testing.T) {
	s := statetest.Formed(t)
	held := uint32(s.State.CopiesOf("n2"))
	require.NotZero(t, held)
	to := ring.Replica{Node: "n2"} // it is in no in-sync set
	join := &kringv1.Operation{Kind: state.OpJoin, NodeId: "n2", State: state.OpRunning}
	for missing := range 3 {
		l := &plan.Remaining{Table: s.State.Table, Control: s.State.Control(), Bytes: func(ring.PartitionID) uint64 { return 10 }}
		for i := range missing {
			l.Moves = append(l.Moves, plan.Move{Partition: ring.PartitionID(i), To: to})
		}
		p := l.Progress(join)
		require.EqualValues(t, missing, p.GetCopiesLeft())
		require.EqualValues(t, 10*missing, p.GetBytesLeft())
		require.Equal(t, held+uint32(missing), p.GetOperation().GetCopiesTotal())
		require.EqualValues(t, 10*(held+uint32(missing)), p.GetOperation().GetBytesTotal())
	}
}

func TestReplicationChanges(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 3)
		c.form(3)
		c.serveCopies()
		all := func(copies int) bool {
			return !slices.ContainsFunc(c.leader().coordinator.mapFeed.table().Partitions, func(p ring.Partition) bool {
				return len(p.InSync) != copies || len(p.Joining) > 0
			})
		}
		for _, copies := range []uint32{2, 3, 1, 2} {
			started, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpReplication, Replicas: copies}})
			require.NoError(t, err)
			c.done(started.GetOperation().GetId())
			require.True(t, all(int(copies)))
		}
		var resp *kringv1.GetRebalanceResponse
		await.Until(t, "the moves that balance the new copies have ended", func() bool {
			var err error
			resp, err = c.leader().operations().GetRebalance(timeout(t), &kringv1.GetRebalanceRequest{})
			require.NoError(t, err)
			return resp.GetMovesLeft() == 0 && all(2)
		})
		require.Len(t, resp.GetNodes(), 3)
		total := uint32(0)
		for _, n := range resp.GetNodes() {
			require.Equal(t, n.GetCopiesBefore(), n.GetCopiesAfter())
			total += n.GetCopiesBefore()
		}
		require.EqualValues(t, 32, total)
	})
}

// TestRemoveADeadNode removes a dead node, whose copies are re-replicated from the others.
func TestRemoveADeadNode(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := watchful(t, 1, 3)
		c.form(3)
		c.serveCopies()
		fourth := newNode(4)
		_, err := fourth.register(t, c.leader())
		require.NoError(t, err)
		stop := fourth.beat(t, c)
		c.joined(5)
		await.Until(t, "all have their share", func() bool { return plan.CountCopies(c.leader().coordinator.mapFeed.table())["n4"] >= 9 })
		stop()
		await.Until(t, "n4 is down", func() bool {
			return c.leader().coordinator.mapFeed.table().Member("n4").State == ring.MemberDown
		})
		dry, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}, DryRun: true})
		require.NoError(t, err)
		require.Contains(t, dry.GetPlan().GetNotes(), "n4 is down: its copies are re-replicated from the others")
		started, err := c.start(&kringv1.StartOperationRequest{Operation: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}})
		require.NoError(t, err)
		c.done(started.GetOperation().GetId())
		table := c.leader().coordinator.mapFeed.table()
		require.Nil(t, table.Member("n4"))
		for i := range table.Partitions {
			require.Len(t, table.Partitions[i].InSync, 3)
		}
	})
}
