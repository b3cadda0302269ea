package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/internal/history"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
	"github.com/kringdb/kring/ring/ringpb"
)

// This file compares the coordinators' history with that of the nodes; see package history.

// firstHeartbeatsTimeout is how long after its election a leader delays the changes of operators for nodes that it has not
// heard yet.
const firstHeartbeatsTimeout = 2 * time.Second

// isBehindNode reports whether a node knows more than this coordinator has applied. A node from below
// clusterlevel.History has no decision, so only the version of its partition map shows that.
func (m *stateMachine) isBehindNode(req *kringv1.HeartbeatRequest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Decisions.Lacks(req.GetDecision()) || req.GetTableVersion() > m.state.Table.Version
}

func (m *stateMachine) newestDecision() *kringv1.Decision {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Decisions.Newest()
}

// compareDecisionHistory checks whether a node knows decisions that the coordinators lack. That includes nodes which the
// leader then refuses, because the lost decision may be their registration.
func compareDecisionHistory(c *Coordinator, req *kringv1.HeartbeatRequest) error {
	if req.GetClusterId() != c.mapFeed.table().Settings.ClusterID {
		return nil
	}
	ahead := c.fsm.isBehindNode(req)
	if ahead && !c.rollbackDetector.Result().RolledBack() {
		// A follower may have applied the decision first, or another leader may have made it.
		if err := c.consensus.Barrier(); err != nil {
			return kverr.Retry(kverr.NotLeader, noLeaderRetryDelay, "this coordinator lost the leadership: ask again")
		}
		ahead = c.fsm.isBehindNode(req)
	}
	// With an older partition map, the concern may be about the coordinators from before a rebuild.
	current := req.GetTableVersion() == c.mapFeed.table().Version
	keepsOwnSettings := current && slices.ContainsFunc(req.GetConcerns(), isRollbackConcern)
	c.rollbackDetector.Observe(ring.NodeID(req.GetId()), ahead || keepsOwnSettings, ringpb.ToFence(req.GetFence()))
	return nil
}

func isRollbackConcern(c *kringv1.Concern) bool { return c.GetKind() == string(concern.SetBack) }

// addHistoryToResponse completes the answer to a heartbeat. Coordinators that were set back replace neither a node's decision,
// which is the evidence, nor a member's tokens, because theirs may be revoked.
func addHistoryToResponse(c *Coordinator, req *kringv1.HeartbeatRequest, resp *kringv1.HeartbeatResponse) {
	found, tokens := c.rollbackDetector.Result(), req.GetAccessVersion()
	if found.RolledBack() {
		resp.SetBack, resp.Fence = true, ringpb.FromFence(found.Fence)
	} else {
		resp.Decision = c.fsm.newestDecision()
	}
	unconfirmedStepBack := !found.AnyNodeReported && resp.GetAccess().GetVersion() < tokens
	if found.RolledBack() && tokens != 0 || unconfirmedStepBack {
		resp.Access = nil
	}
}

// checkNoRollback refuses a change if the coordinators were set back. The nodes would ignore it, or a rebuild would drop it.
func checkNoRollback(ctx context.Context, c *Coordinator) error {
	if err := c.checkLeading(); err != nil {
		return err
	}
	for c.heartbeats.awaitsFirstHeartbeats(c.mapFeed.table(), time.Now()) {
		if !backoff.Sleep(ctx, propagationPollInterval) {
			return kverr.Retry(kverr.Unavailable, leaderTickInterval, "the new leader has not heard the nodes yet: ask again")
		}
	}
	return rollbackError(c.rollbackDetector.Result())
}

func rollbackError(found history.Result) error {
	if !found.RolledBack() {
		return nil
	}
	return kverr.Newf(kverr.Conflict, "%s: %s", rollbackReason(found), history.RollbackRemedy)
}

// awaitsFirstHeartbeats reports whether this leader is new, and has not heard a node that should be running.
func (h *heartbeatTracker) awaitsFirstHeartbeats(t *ring.Table, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Sub(h.listeningSince) < firstHeartbeatsTimeout && slices.ContainsFunc(t.Members, func(m ring.Member) bool {
		_, heard := h.nodes[m.Node]
		return !heard && (m.State != ring.MemberDown || len(h.nodes) == 0)
	})
}

func rollbackReason(f history.Result) string {
	return "the coordinators were set back, and lack decisions that node " + string(f.NodeAhead) + " knows"
}

func rollbackConcerns(f history.Result) []*kringv1.Concern {
	if !f.RolledBack() {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.SetBack, history.RollbackRemedy, "%s", rollbackReason(f))}
}
