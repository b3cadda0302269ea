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

// witnessesWithin is how long after its election a leader delays the changes of operators for nodes that it has not
// heard yet.
const witnessesWithin = 2 * time.Second

// lacks reports whether a node knows more than this coordinator has applied. Below role.HistoryLevel, only the version
// of its partition map shows that.
func (m *machine) lacks(req *kringv1.HeartbeatRequest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Decisions.Lacks(req.GetDecision()) || req.GetTableVersion() > m.state.Table.Version
}

func (m *machine) newestDecision() *kringv1.Decision {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Decisions.Newest()
}

// compareHistory hears a node as a witness. That includes nodes which the leader then refuses, because the lost
// decision may be their registration.
func compareHistory(c *Coordinator, req *kringv1.HeartbeatRequest) error {
	if req.GetClusterId() != c.mapFeed.table().Settings.ClusterID {
		return nil
	}
	ahead := c.machine.lacks(req)
	if ahead && !c.witnesses.Finding().SetBack() {
		// A follower may have applied the decision first, or another leader may have made it.
		if err := c.consensus.Barrier(); err != nil {
			return kverr.Retry(kverr.NotLeader, retryNoLeader, "this coordinator lost the leadership: ask again")
		}
		ahead = c.machine.lacks(req)
	}
	// With an older partition map, the concern may be about the coordinators from before a rebuild.
	current := req.GetTableVersion() == c.mapFeed.table().Version
	keepsOwnSettings := current && slices.ContainsFunc(req.GetConcerns(), isSetBack)
	c.witnesses.Hear(ring.NodeID(req.GetId()), ahead || keepsOwnSettings, ringpb.ToFence(req.GetFence()))
	return nil
}

func isSetBack(c *kringv1.Concern) bool { return c.GetKind() == string(concern.SetBack) }

// tellHistory completes the answer to a heartbeat. Coordinators that were set back replace neither a node's decision,
// which is the evidence, nor a member's tokens, because theirs may be revoked.
func tellHistory(c *Coordinator, req *kringv1.HeartbeatRequest, resp *kringv1.HeartbeatResponse) {
	found, tokens := c.witnesses.Finding(), req.GetAccessVersion()
	if found.SetBack() {
		resp.SetBack, resp.Fence = true, ringpb.FromFence(found.Fence)
	} else {
		resp.Decision = c.machine.newestDecision()
	}
	unconfirmedStepBack := !found.Heard && resp.GetAccess().GetVersion() < tokens
	if found.SetBack() && tokens != 0 || unconfirmedStepBack {
		resp.Access = nil
	}
}

// checkHistory refuses a change if the coordinators were set back. The nodes would ignore it, or a rebuild would drop it.
func checkHistory(ctx context.Context, c *Coordinator) error {
	if err := c.checkLeading(); err != nil {
		return err
	}
	for c.beats.expectsWitnesses(c.mapFeed.table(), time.Now()) {
		if !backoff.Pause(ctx, spreadEvery) {
			return kverr.Retry(kverr.Unavailable, leadEvery, "the new leader has not heard the nodes yet: ask again")
		}
	}
	if found := c.witnesses.Finding(); found.SetBack() {
		return kverr.Newf(kverr.Conflict, "%s: %s", setBackReason(found), history.Remedy)
	}
	return nil
}

// expectsWitnesses reports whether this leader is new, and has not heard a node that should be running.
func (h *heartbeats) expectsWitnesses(t *ring.Table, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Sub(h.since) < witnessesWithin && slices.ContainsFunc(t.Members, func(m ring.Member) bool {
		_, heard := h.nodes[m.Node]
		return !heard && (m.State != ring.MemberDown || len(h.nodes) == 0)
	})
}

func setBackReason(f history.Finding) string {
	return "the coordinators were set back, and lack decisions that node " + string(f.Witness) + " knows"
}

func concernsOfHistory(f history.Finding) []*kringv1.Concern {
	if !f.SetBack() {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.SetBack, history.Remedy, "%s", setBackReason(f))}
}
