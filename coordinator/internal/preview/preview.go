// Package preview tries an operation on a copy of the coordinators' state. It follows the plan to its end, and
// evaluates whether the operation reaches its aim there. The package is pure.
package preview

import (
	"fmt"
	"maps"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	maxListedMoves = 1000
	retryDelay     = 100 * time.Millisecond
)

// Cluster is what the leader knows at one moment. It serves one call of DryRun or Prepare.
type Cluster struct {
	State      *state.State // a copy, which the call modifies
	UnixMillis int64
	Input      plan.Input                       // lacks Table and Preferred
	Load       func(*ring.Member) *kringv1.Load // the newest report of a node; nil: there is none
	Capacity   *capacity.Model                  // of State before the call
	// EstimateDuration estimates how long moves take, if they get these parts of the nodes' CPU time.
	EstimateDuration func(plan.Input, []plan.Move, func(ring.NodeID) float64) time.Duration
}

// dryRun is an operation that was applied to Cluster.State.
type dryRun struct {
	op          *kringv1.Operation
	tableBefore *ring.Table
	openBefore  []*kringv1.Operation
	requiredOps []*kringv1.Operation // the operations that must be done at the end
	otherOps    []*kringv1.Operation // open operations that the change may be meant to help; an obstacle is a warning
	addedNodes  []ring.Member        // nodes that do not exist yet
}

// DryRun returns the answer to a dry run.
func (c *Cluster) DryRun(request *kringv1.Operation) (*kringv1.StartOperationResponse, error) {
	before := c.State.Clone()
	t, err := c.applyDryRunRequest(request)
	if err != nil {
		return nil, err
	}
	for id, condition := range c.Input.View {
		if m := t.tableBefore.Member(id); condition.Unheard && m != nil && m.State != ring.MemberDown {
			return nil, kverr.Retry(kverr.Unavailable, retryDelay, "node "+string(id)+" has not reported its disk to the leader yet: ask again")
		}
	}
	in := c.planInput()
	outcome, verdict, err := t.evaluate(in)
	if err != nil {
		return nil, err
	}
	out := &kringv1.OperationPlan{Verdict: verdict, Nodes: c.nodeBalances(outcome), Notes: c.notes(t, outcome)}
	note, warning := compareGroups(t.tableBefore, outcome.End.Table)
	if note != "" {
		out.Notes = append(out.Notes, note)
	}
	if warning != "" {
		verdict.Warnings = append(verdict.Warnings, warning)
	}
	for i := range outcome.Moves[:min(len(outcome.Moves), maxListedMoves)] {
		out.Moves = append(out.Moves, outcome.Moves[i].Planned())
	}
	copies, bytes := countNewCopies(outcome.Moves)
	out.Copies, out.Bytes = uint32(copies), bytes
	if control := c.State.Control(); len(control.Open) > 1 && t.op.GetKind() != state.OpRebalance {
		own := proto.CloneOf(t.op)
		outcome.Start.Control = control
		outcome.Start.Count(own)
		if others := copies - int(own.GetCopiesTotal()); others > 0 {
			out.Copies, out.Bytes = own.GetCopiesTotal(), own.GetBytesTotal()
			out.Notes = append(out.Notes, fmt.Sprintf("further copies that move for other operations: %d", others))
		}
	}
	if note := c.suggestAlternative(before, t.op, copies); note != "" {
		out.Notes = append(out.Notes, note)
	}
	now, then := c.Capacity.Now(), c.Capacity.After(outcome.End.Table)
	c.addCapacity(out, t, now, then)
	if text := zoneWarning(t, outcome); text != "" {
		verdict.Warnings = append(verdict.Warnings, text)
	}
	out.DurationMillis = uint64(c.EstimateDuration(*in, outcome.Moves, now.MoveShares(then)).Milliseconds())
	op := proto.CloneOf(t.op)
	op.Id, op.State, op.StartedUnixMillis, op.Moved = 0, 0, 0, nil
	op.CopiesTotal, op.BytesTotal = out.GetCopies(), out.GetBytes()
	return &kringv1.StartOperationResponse{Operation: op, Plan: out}, nil
}

// Prepare returns the command that starts an operation, with the figures of its plan. If disks lack the room for the
// operation, Prepare also returns that obstacle. It refuses an operation that overloads the nodes, unless it is forced.
func (c *Cluster) Prepare(request *kringv1.Operation, token string) (cmd *kringv1.StartOperationCommand, obstacle string, err error) {
	t, err := c.startOperation(request, token)
	if err != nil {
		return nil, "", err
	}
	in := c.planInput()
	first, err := plan.Make(in)
	if err != nil {
		return nil, "", kverr.Newf(kverr.Internal, "plan: %v", err)
	}
	if !request.GetForce() {
		if err := c.checkLoad(t, in); err != nil {
			return nil, "", err
		}
	}
	cmd = &kringv1.StartOperationCommand{Operation: proto.CloneOf(t.op), Token: token}
	left := first.Remaining(in)
	left.Control = c.State.Control()
	left.Count(cmd.Operation)
	if len(left.Cramped()) == 0 {
		return cmd, "", nil // in a large cluster, the further rounds would delay the start by seconds
	}
	_, verdict, err := t.evaluate(in)
	return cmd, verdict.GetObstacle(), err
}

// applyDryRunRequest applies the request of a dry run to the state.
func (c *Cluster) applyDryRunRequest(request *kringv1.Operation) (*dryRun, error) {
	if request.GetKind() == state.OpRebalance {
		return c.applyRebalance(request)
	}
	return c.startOperation(request, "")
}

// startOperation starts an operation in the state. If a successor is no member yet, startOperation adds it.
func (c *Cluster) startOperation(request *kringv1.Operation, token string) (*dryRun, error) {
	t := &dryRun{tableBefore: c.State.Table, openBefore: c.State.Control().Open}
	op, err := c.State.StartOperation(c.nextLogIndex(), c.UnixMillis, &kringv1.StartOperationCommand{Operation: request, Token: token})
	if err != nil {
		return nil, err
	}
	if id := ring.NodeID(op.GetOtherNodeId()); id != "" && !state.Ended(op) && t.tableBefore.Member(id) == nil {
		zone, _ := ring.SplitZone(t.tableBefore.Member(ring.NodeID(op.GetNodeId())).Zone)
		if err := c.addHypotheticalNode(t, ring.Member{Node: id, Zone: zone, Weight: ring.DefaultWeight}); err != nil {
			return nil, err
		}
		for _, open := range c.State.Control().Open {
			if open.GetId() == op.GetId() {
				op = open // it has the inherited weight
			}
		}
	}
	t.op, t.requiredOps = op, []*kringv1.Operation{op}
	return t, nil
}

// nextLogIndex returns a log index that no operation and no partition map has yet.
func (c *Cluster) nextLogIndex() uint64 {
	return max(c.State.Table.Version, c.State.Operations.Version) + 1
}

// planInput returns the planner's input for the state. A suspect node answers again or fails within seconds. The input assumes
// the former, so that one late heartbeat changes no result.
func (c *Cluster) planInput() *plan.Input {
	in := c.Input
	in.Growing = plan.Growing(c.State.Control().Open)
	in.Table, in.View, in.Intents = c.State.Table.Grouped(), maps.Clone(in.View), c.State.Intents
	for id, condition := range in.View {
		if m := in.Table.Member(id); condition.Health == plan.Suspect && m != nil && m.State != ring.MemberDown {
			condition.Health = plan.Healthy
			in.View[id] = condition
		}
	}
	if owners, err := in.Table.PreferredOwners(); err == nil { // if all nodes are draining, there are none
		in.Preferred = owners
	}
	return &in
}

// nodeBalances returns each node before and after. A disk changes by the size of the copies that come and go.
func (c *Cluster) nodeBalances(outcome *plan.Outcome) []*kringv1.NodeBalance {
	out := make([]*kringv1.NodeBalance, len(outcome.After))
	for i, after := range outcome.After {
		before := outcome.Before[i]
		out[i] = &kringv1.NodeBalance{
			NodeId: string(after.Node), CopiesBefore: uint32(before.Copies), CopiesAfter: uint32(after.Copies),
			PrimariesBefore: uint32(before.Primaries), PrimariesAfter: uint32(after.Primaries), Share: after.Share,
			Bytes: &kringv1.NodeBytes{Before: before.Bytes, After: after.Bytes},
		}
		load := c.Load(c.State.Table.Member(after.Node))
		if load == nil || c.Input.View[after.Node].Health == plan.Failed {
			continue
		}
		used, free := load.GetBytesOnDisk(), load.GetDiskFreeBytes()
		then := saturatingSub(used+after.Bytes, before.Bytes)
		out[i].DiskUsed = &kringv1.NodeBytes{Before: used, After: then}
		if free > 0 || load.GetDiskFull() { // otherwise the node cannot tell
			out[i].DiskFree = &kringv1.NodeBytes{Before: free, After: saturatingSub(free+used, then)}
		}
	}
	return out
}

// saturatingSub returns a - b, or 0 if b is larger.
func saturatingSub(a, b uint64) uint64 { return a - min(a, b) }
