package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/preview"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// remainingWork returns what the current plan has left to do.
func (c *Coordinator) remainingWork(now time.Time) *plan.Remaining {
	l := &plan.Remaining{Under: map[ring.PartitionID]plan.Share{}, Pace: c.moves.Pace(), Now: now}
	l.Control, l.Table = c.fsm.controlAndTable()
	l.CopyCost = movecost.OverheadBytes
	var report kringv1.GetRebalanceResponse
	c.moves.Report(&report, now)
	for _, t := range report.GetTransfers() {
		s := l.Under[ring.PartitionID(t.GetPartition())]
		s.Bytes, s.PerSecond = s.Bytes+t.GetBytesDone(), s.PerSecond+t.GetBytesPerSecond()
		l.Under[ring.PartitionID(t.GetPartition())] = s
	}
	l.Received, l.Unopened = c.moves.Received(now), c.heartbeats.unopenedPartitions(l.Table)
	c.planner.Tell(l)
	return l
}

// unopenedPartitions returns the partitions whose restarted primary waits for the log of another copy, with the reason.
func (h *heartbeatTracker) unopenedPartitions(t *ring.Table) map[ring.PartitionID]string {
	h.mu.Lock()
	defer h.mu.Unlock()
	reasons := map[ring.PartitionID]string{}
	for id := range h.nodes {
		for _, stall := range h.nodes[id].partitionStalls {
			for _, number := range stall.GetPartitions() {
				if p := t.Partition(ring.PartitionID(number)); p != nil && p.Primary.Node == id && stall.GetCause() == kringv1.Stall_CAUSE_LOG_END {
					reasons[p.ID] = string(id) + " has restarted, and needs an answer of " + stall.GetNodeId() + ": see kring status"
				}
			}
		}
	}
	return reasons
}

// clusterForPreview returns the cluster as package preview needs it. s is a copy of the decided state.
func (c *Coordinator) clusterForPreview(s *state.State, now time.Time) (*preview.Cluster, error) {
	v := c.heartbeats.healthView(s.Table, c.gossipLiveness(), now)
	if v == nil {
		return nil, kverr.Retry(kverr.NotLeader, leaderTickInterval, "this coordinator was elected a moment ago: ask again")
	}
	limits := s.Control().Rebalance
	return &preview.Cluster{
		State: s, UnixMillis: now.UnixMilli(),
		// Paused moves will resume later, so the plan includes them.
		Input: plan.Input{
			View: v, Out: nodesToReplace(s.Table, v, s.MemberSince, s.Sidelining, c.cfg.OutAfter, c.heartbeats.clusterTime(s.Table, now)),
			Rebalance: state.WithDefaults(nil), Bytes: c.copySizes.estimator(c.heartbeats.meanCopyOnDisk), Measured: c.copySizes.measuredSizes(),
			Weights: weigh.ForPlan(s.Weights, c.heartbeats.clusterTime(s.Table, now)),
		},
		Load: func(m *ring.Member) *kringv1.Load {
			if b, ok := c.heartbeats.lastHeartbeat(m); ok {
				return b.load
			}
			return nil
		},
		Capacity: c.heartbeats.capacityModel(s.Table, c.copySizes.lastSample(), now),
		EstimateDuration: func(in plan.Input, moves []plan.Move, cpuShare func(ring.NodeID) float64) time.Duration {
			in.Rebalance = limits
			return c.moves.EstimateDuration(&in, moves, movecost.OverheadBytes, cpuShare)
		},
	}, nil
}

// completeOperations ends the operations that have nothing left to do. For a removal or a replacement, it also removes the
// nodes from the cluster.
func (l *leader) completeOperations(now time.Time) error {
	open := l.fsm.operatorControl().Open
	if len(open) == 0 || !l.mapFeed.table().Formed() {
		return nil
	}
	if now.Sub(l.lastOperationsCheck) < leaderTickInterval {
		return nil // to list the remaining moves costs too much for every decision
	}
	l.lastOperationsCheck = now
	left := l.remainingWork(now)
	for _, op := range left.Control.Open {
		if op.GetState() == state.OpPaused || !left.Done(op) {
			continue
		}
		cmd, name := changeOperationCommand(op.GetId(), state.OpDone, ""), "change_operation"
		minimum := left.Minimum(op)
		cmd.GetChangeOperation().Minimum = minimum
		if m := left.Table.Member(ring.NodeID(op.GetNodeId())); m != nil && state.Removes(op) {
			name, cmd = "remove_member", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RemoveMember{
				RemoveMember: &kringv1.RemoveMemberCommand{NodeId: string(m.Node), StoreId: uint64(m.Store), OperationId: op.GetId(), Minimum: minimum},
			}}
		}
		switch _, err := l.propose(name, cmd); kverr.CodeOf(err) {
		case kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
			l.cfg.Logger.Info("operation has ended", "id", op.GetId(), "what", state.Describe(op))
		case kverr.Conflict, kverr.NotFound: // an operator was faster, or the state has changed: the next round sees it
		default:
			return err
		}
	}
	return nil
}
