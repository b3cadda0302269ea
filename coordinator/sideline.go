package coordinator

import (
	"context"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// This file connects package slow to the leader's loop and to operators.

// sidelineSlowNodes sidelines a node that has become slow, or takes back one that has recovered.
func (l *leader) sidelineSlowNodes(now time.Time) error {
	t := l.mapFeed.table()
	v := l.heartbeats.healthView(t, l.gossipLiveness(), now)
	if !t.Formed() || v == nil {
		return nil
	}
	cmd := l.slowDetector.Evaluate(&slow.Input{Now: now, ClusterTime: l.heartbeats.clusterTime(t, now), Table: t, Sidelining: l.fsm.sidelining(), Status: slowDetectorStatuses(v)})
	if cmd == nil {
		return nil
	}
	if _, err := l.propose("sideline", sidelineCommand(cmd)); err != nil {
		return err
	}
	if begin := cmd.GetBegin(); begin != nil {
		l.metrics.sidelines.WithLabelValues(begin.GetCause()).Inc()
		l.cfg.Logger.Warn("a node is sidelined", "node", begin.GetNodeId(), "why", begin.GetReason(),
			"hold", time.Duration(begin.GetHoldMillis())*time.Millisecond)
	} else {
		l.cfg.Logger.Info("a node is no longer sidelined", "node", cmd.GetEnd())
	}
	return nil
}

func slowDetectorStatuses(v plan.View) map[ring.NodeID]slow.Status {
	status := make(map[ring.NodeID]slow.Status, len(v))
	for id, c := range v {
		switch {
		case c.Leaving:
			status[id] = slow.Stopping
		case c.Health == plan.Failed, c.Reporters >= 2:
			status[id] = slow.Failed
		case c.Health == plan.Healthy && c.Reporters == 0:
			status[id] = slow.Reachable
		}
	}
	return status
}

func sidelineCommand(cmd *kringv1.SidelineCommand) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Sideline{Sideline: cmd}}
}

// nodesToReplace returns the members whose copies are replaced, because they have been down or sidelined for after.
func nodesToReplace(t *ring.Table, v plan.View, since map[ring.NodeID]int64, all *kringv1.Sidelining, after time.Duration, wall time.Time) map[ring.NodeID]bool {
	out := plan.OutOf(t, v, since, after, wall)
	for _, id := range slow.SidelinedTooLong(t, all, after, wall) {
		out[id] = true
	}
	return out
}

func (s server) SetSideline(ctx context.Context, req *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "SetSideline", req, s.setSideline, peerClient.SetSideline)
}

// setSideline decides what an operator requests. It runs only on the leader.
func (c *Coordinator) setSideline(_ context.Context, req *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	cmd, err := sidelineCommandFromRequest(c.mapFeed.table(), req)
	if err != nil {
		return nil, err
	}
	if _, err := c.proposeIdempotent("sideline", sidelineCommand(cmd)); err != nil {
		return nil, err
	}
	return &kringv1.SetSidelineResponse{Sidelining: currentSidelines(c.fsm.cloneState())}, nil
}

func currentSidelines(s *state.State) *kringv1.Sidelining {
	return slow.ActiveSidelines(s.Table, s.Sidelining)
}

// sidelineCommandFromRequest checks a request, and returns its command.
func sidelineCommandFromRequest(t *ring.Table, req *kringv1.SetSidelineRequest) (*kringv1.SidelineCommand, error) {
	cmd := &kringv1.SidelineCommand{ByOperator: true}
	switch change := req.GetChange().(type) {
	case *kringv1.SetSidelineRequest_Begin:
		if m := t.Member(ring.NodeID(change.Begin)); m != nil && !m.Sidelined && !slow.CanSideline(t, m) {
			return nil, kverr.Newf(kverr.Conflict, "too many nodes would be sidelined with %s: take another one back first; 'kring sideline' lists them", m.Node)
		}
		cmd.Change = &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{
			NodeId: change.Begin, Cause: slow.CauseOperator, Reason: "an operator asked for it",
		}}
	case *kringv1.SetSidelineRequest_End:
		cmd.Change = &kringv1.SidelineCommand_End{End: change.End}
	case *kringv1.SetSidelineRequest_Off:
		cmd.Change = &kringv1.SidelineCommand_Off{Off: change.Off}
	default:
		return nil, kverr.New(kverr.BadRequest, "name a node, or switch automatic sidelining on or off")
	}
	return cmd, nil
}

// sidelining returns what is stored about slow nodes, perhaps nil. The result must not be modified.
func (m *stateMachine) sidelining() *kringv1.Sidelining {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Sidelining
}
