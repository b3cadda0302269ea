package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Remaining holds the remaining steps of the leader's plan at one moment.
type Remaining struct {
	Table           *ring.Table
	Control         state.Control
	Moves           []Move
	deferredMoves   []Move          // see Plan.deferredMoves
	forecast        func() forecast // see Plan.forecastLaterPlans; nil: there is no plan
	peaks           *progressPeaks  // nil: this is no report of the leader
	nodeTargets     []ring.NodeTarget
	skipReasons     map[ring.PartitionID]skipReasons
	receiveBlockers map[ring.NodeID]waitReason
	nodesToReplace  map[ring.NodeID]bool // see Input.Out
	sizesAreGuessed bool                 // see Input.SizesAreGuessed
	// planIsCurrent: the plan is up to date with Table, so a step that it does not contain is done.
	planIsCurrent bool
	hasStepsLeft  bool   // the plan has steps left, after which another plan may follow
	planVersion   uint64 // version of the partition map for which the plan's targets were computed; 0: there is no plan
	Bytes         func(ring.PartitionID) uint64
	Under         map[ring.PartitionID]Share // moves in progress; Bytes counts the received bytes
	Received      map[ring.NodeID]uint64     // bytes a second that each node receives
	// Unopened says why the primary of a partition waits for another copy before it opens. Until then, it sends no copy.
	Unopened map[ring.PartitionID]string
	View     View
	Pace     *Pace  // nil: no remaining times
	CopyCost uint64 // bytes that count against the rate limit for each copy, beside its size
	Now      time.Time
}

// Share is an operation's part of the plan: copies to move, those of them that are moving, bytes, and bytes received a
// second.
type Share struct {
	Copies, moving   uint32
	Bytes, PerSecond uint64
}

// LaterMoves returns the moves that the plans after the present one are expected to have.
func (l *Remaining) LaterMoves() []Move {
	if l.forecast == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(l.forecast().moves), func(m Move) bool {
		return l.Table.Partitions[m.Partition].IsInSync(m.To)
	})
}

// Of returns the work that keeps op from being done. A drain, removal or replacement is done when no partition
// names its nodes, whatever the plan says. A change of the number of copies is done when every partition has that
// number. For all other kinds, the plan's moves from and to the node count.
func (l *Remaining) Of(op *kringv1.Operation) (s Share) {
	l.eachRequired(op, func(id ring.PartitionID, copies, moves int, moving bool) {
		l.addCopies(&s, id, copies, moves, moving)
	})
	return s
}

// eachRequired calls add for the parts of Of, with the arguments of addCopies.
func (l *Remaining) eachRequired(op *kringv1.Operation, add func(id ring.PartitionID, copies, moves int, moving bool)) {
	switch {
	case state.Leaves(op):
		leaving := leavingNodes(op)
		for i := range l.Table.Partitions {
			p := &l.Table.Partitions[i]
			if own := leaving.countReplicas(p.InSync) + leaving.countReplicas(p.Joining); own > 0 {
				lacking := l.missingCopies(p) + leaving.countReplicas(p.InSync) + leaving.countReplicas(l.caughtUpSidelined(p))
				foreign := max(lacking-own, 0) // the first joiners replace copies that other nodes have lost
				begun := l.isMoving(p) && leaving.countReplicas(p.Joining)+foreign < len(p.Joining)
				add(p.ID, own, min(own, lacking), begun)
			}
		}
		// The map stops naming a failed node when the re-replication of its copy begins.
		for i, dead := 0, l.hasFailedNode(op); dead && i < len(l.Moves); i++ {
			m := &l.Moves[i]
			if p := &l.Table.Partitions[m.Partition]; m.Reason == ring.ReasonRepair && !m.To.IsZero() && !leaving.holdsCopyOf(p) {
				add(m.Partition, 1, len(Without([]ring.Replica{m.To}, p.InSync...)), m.UnderWay)
			}
		}
	case op.GetKind() == state.OpReplication:
		for i := range l.Table.Partitions {
			p := &l.Table.Partitions[i]
			switch missing, moving := l.missingCopies(p), l.isMoving(p); {
			case missing > 0 || moving:
				add(p.ID, max(missing, 1), missing, moving && missing > 0) // any other move is no progress of op
			case missing < 0:
				add(p.ID, 1, 0, false) // to delete a copy moves no bytes
			}
		}
	default:
		for i := range l.Moves {
			if m := &l.Moves[i]; l.isMoveRequiredBy(m, op) {
				add(m.Partition, 1, 1, m.UnderWay)
			}
		}
		for i := range l.deferredMoves {
			add(l.deferredMoves[i].Partition, 1, 1, false)
		}
	}
}

// addCopies adds copies of a partition to s. Only so many of them still need a move: the others wait to be dropped.
func (l *Remaining) addCopies(s *Share, id ring.PartitionID, copies, moves int, moving bool) {
	size := copySizeOf(l.Bytes, id) * uint64(max(moves, 0))
	if moving && l.Unopened[id] == "" {
		s.moving++
		size = l.joinersBytesLeft(id, copySizeOf(l.Bytes, id), moves)
		s.PerSecond += l.Under[id].PerSecond
	}
	s.Copies += uint32(copies)
	s.Bytes += size
}

type nodeSet map[ring.NodeID]bool

// leavingNodes returns the nodes that op empties.
func leavingNodes(op *kringv1.Operation) nodeSet {
	if !state.Leaves(op) {
		return nil
	}
	set := nodeSet{}
	for _, id := range state.Subjects(op) {
		set[ring.NodeID(id)] = true
	}
	return set
}

// countReplicas returns how many of the replicas are on nodes of s.
func (s nodeSet) countReplicas(replicas []ring.Replica) (n int) {
	for _, r := range replicas {
		if s[r.Node] {
			n++
		}
	}
	return n
}

// holdsCopyOf reports whether p has a copy on a node of s.
func (s nodeSet) holdsCopyOf(p *ring.Partition) bool {
	return s.countReplicas(p.InSync)+s.countReplicas(p.Joining) > 0
}

// hasFailedNode reports whether a node of op has failed.
func (l *Remaining) hasFailedNode(op *kringv1.Operation) bool {
	return slices.ContainsFunc(state.Subjects(op), func(id string) bool { return l.isNodeFailed(ring.NodeID(id)) })
}

// isMoving reports whether p has a joiner that receives its copy.
func (l *Remaining) isMoving(p *ring.Partition) bool {
	return !l.isNodeFailed(p.Primary.Node) && slices.ContainsFunc(p.Joining, func(r ring.Replica) bool {
		return l.Table.Holds(r) && !l.isNodeFailed(r.Node) && !l.Table.Member(r.Node).Aside() && !l.View[r.Node].NoSpace
	})
}

// isNodeFailed reports whether the node has failed in the leader's view.
func (l *Remaining) isNodeFailed(node ring.NodeID) bool { return l.View[node].Health == Failed }

// isMoveRequiredBy reports whether op, which gives a node its share, must wait for the move. A weight or a zone waits for re-replications and
// drains only if they bring the node the copies of a higher weight. A zone also waits for the moves between other nodes that
// spread the copies. With groups, whole partitions move for one node, so all moves for balance count.
func (l *Remaining) isMoveRequiredBy(m *Move, op *kringv1.Operation) bool {
	node := ring.NodeID(op.GetNodeId())
	switch kind := op.GetKind(); {
	case m.To.IsZero():
		return false
	case kind == state.OpZone && m.Reason == ring.ReasonSpread, l.Table.Settings.GroupSize > 0 && m.Reason == ring.ReasonBalance:
		return true
	case kind == state.OpJoin || kind == state.OpUndrain || m.Reason != ring.ReasonRepair && m.Reason != ring.ReasonDrain:
		return m.touches(node)
	}
	return m.To.Node == node && l.weightChangeSign(op) > 0
}

// weightChangeSign returns 1 if op has raised the weight of its node, -1 if it has lowered it, and otherwise 0.
func (l *Remaining) weightChangeSign(op *kringv1.Operation) int {
	if m := l.Table.Member(ring.NodeID(op.GetNodeId())); m != nil && op.GetKind() == state.OpWeight {
		return cmp.Compare(m.Weight, op.GetWeightBefore())
	}
	return 0
}

// Done reports whether op is certainly complete.
func (l *Remaining) Done(op *kringv1.Operation) bool {
	if l.Of(op).Copies > 0 || l.planningBlocker(op).blocks() || l.hasIndirectMoves(op) {
		return false
	}
	switch {
	case state.Leaves(op):
		// A new leader only suspects a node that has failed, and so does not count the re-replication of its copies yet.
		worst := Healthy
		for node := range leavingNodes(op) {
			if l.View[node].Health == Suspect && l.anyMissingCopies() {
				return false
			}
			worst = max(worst, l.View[node].Health)
		}
		return l.planIsCurrent || l.View != nil && worst != Failed
	case op.GetKind() == state.OpReplication:
		return true
	}
	return l.planIsCurrent
}

// Progress returns the progress of op.
func (l *Remaining) Progress(op *kringv1.Operation) *kringv1.OperationProgress {
	p := &kringv1.OperationProgress{Operation: op}
	if state.Ended(op) {
		return p
	}
	a := l.accountOf(op)
	s, total := a.left, a.total()
	hindered := l.planningBlocker(op).blocks()
	if !hindered || s.moving > 0 {
		p.BytesPerSecond = l.receiveRateOf(op, s)
	}
	p.CopiesLeft, p.CopiesMoving, p.BytesLeft = s.Copies, s.moving, s.Bytes
	if !l.isBlocked(op) {
		s.PerSecond = max(s.PerSecond, p.GetBytesPerSecond()) // young moves show a rising rate first
		p.EtaMillis = l.operationETAMillis(op, s)
	}
	shown := proto.CloneOf(op)
	if shown.GetMessage() == "" {
		shown.Message = cmp.Or(l.waitMessage(op, s), l.rateLimitAdvice(op))
	}
	if setback := l.setbackMessage(op, &a); setback != "" {
		shown.Message = strings.TrimPrefix(shown.GetMessage()+"; "+setback, "; ")
	}
	if op.GetMoved() != nil {
		shown.Moved = &kringv1.Amount{Copies: a.arrived.Copies, Bytes: a.arrived.Bytes}
	}
	shown.CopiesTotal, shown.BytesTotal = total.Copies, total.Bytes
	p.Operation = shown
	return p
}

// isBlocked reports whether op waits for something else than its own moves, now or after them. It then has no remaining time.
// That includes its plan: before it, only the pace of earlier moves is known.
func (l *Remaining) isBlocked(op *kringv1.Operation) bool {
	if l.planPredates(op) || l.planningBlocker(op).blocks() || l.pauseBlocker(op).blocks() {
		return true
	}
	return l.Of(op).Copies > 0 && l.moveBlocker(op).blocks()
}

// planPredates reports whether there is no plan yet, or only one from before op started. The id of an operation and the
// version of a partition map are both log indexes.
func (l *Remaining) planPredates(op *kringv1.Operation) bool {
	return !l.planIsCurrent && l.planVersion < op.GetId()
}

// receiveRateOf returns the bytes a second that op moves. It uses the counters of the nodes: most moves end between two
// heartbeats, and so have no rate of their own. If several operations send to the same nodes, each gets a part by its
// moves in progress.
func (l *Remaining) receiveRateOf(op *kringv1.Operation, s Share) uint64 {
	all := l.totalReceiveRate()
	switch kind := op.GetKind(); {
	case s.Copies == 0 || op.GetState() == state.OpPaused:
		return 0
	case kind == state.OpJoin || kind == state.OpUndrain:
		return l.Received[ring.NodeID(op.GetNodeId())]
	case l.soleRunningOperation() != nil:
		return all
	}
	moving := s.moving
	for _, other := range l.Control.Open {
		if other.GetId() != op.GetId() {
			moving += l.Of(other).moving
		}
	}
	return all * uint64(s.moving) / uint64(max(moving, 1))
}

// totalReceiveRate returns the bytes a second that all nodes receive.
func (l *Remaining) totalReceiveRate() (all uint64) {
	for _, rate := range l.Received {
		all += rate
	}
	return all
}

// waitMessage returns why op makes no progress, or "".
func (l *Remaining) waitMessage(op *kringv1.Operation, s Share) string {
	switch {
	case op.GetState() == state.OpPaused:
		return ""
	case s.moving > 0 && !l.successorBlocker(op).blocks() && !l.rereplicationBlocker(op).blocks():
		return ""
	case l.Control.Rebalance.GetPaused() && s.Copies > 0:
		return "waits: moves are paused (kring rebalance resume)"
	}
	why := l.planningBlocker(op)
	if why.blocks() && !l.isStalled(op) && l.isAnyJoinProgressing(op) {
		return "" // the change as a whole makes progress
	}
	if !why.blocks() && l.Of(op).Copies > 0 {
		why = cmp.Or(l.pauseBlocker(op), l.moveBlocker(op))
	} else if !why.blocks() && l.hasIndirectMoves(op) {
		why = l.clusterBlocker()
	}
	paused := slices.ContainsFunc(l.Moves, func(m Move) bool { return m.paused })
	nextPlanFollows := why.kind == waitOtherMoves && s.Copies > 0 && !paused
	if !why.blocks() || nextPlanFollows {
		return ""
	}
	return "waits: " + l.explainWait(why)
}

// isAnyJoinProgressing reports whether op is a join, and another node that joins is receiving copies.
func (l *Remaining) isAnyJoinProgressing(op *kringv1.Operation) bool {
	return op.GetKind() == state.OpJoin && slices.ContainsFunc(l.Control.Open, func(other *kringv1.Operation) bool {
		return other.GetKind() == state.OpJoin && l.Of(other).moving > 0
	})
}

// Balance returns the copies and primaries of every node, now and after all plans. One plan alone gives a joiner no
// primaries, because it chooses them among the copies that exist.
func (l *Remaining) Balance() []*kringv1.NodeBalance {
	targets := map[ring.NodeID]ring.NodeTarget{}
	for _, t := range l.nodeTargets {
		targets[t.Node] = t
	}
	if l.forecast != nil {
		for _, last := range l.forecast().balance {
			t := targets[last.Node]
			t.Copies, t.Primaries = last.Copies, last.Primaries
			targets[last.Node] = t
		}
	}
	out := make([]*kringv1.NodeBalance, 0, len(l.Table.Members))
	for _, n := range balanceOf(l.Table, nil) {
		t := targets[n.Node]
		out = append(out, &kringv1.NodeBalance{
			NodeId: string(n.Node), CopiesBefore: uint32(n.Copies), CopiesAfter: uint32(t.Copies),
			PrimariesBefore: uint32(n.Primaries), PrimariesAfter: uint32(t.Primaries), Share: t.Share,
		})
	}
	return out
}

// AwaitedNodes returns the failed nodes for which the remaining moves wait, or none while a copy is moving. A node that
// is out counts only if a move still leads to it.
func (l *Remaining) AwaitedNodes() (nodes []string) {
	for i := range l.Table.Partitions {
		if l.isMoving(&l.Table.Partitions[i]) {
			return nil
		}
	}
	for i := range l.Table.Members {
		id := l.Table.Members[i].Node
		receives := func(m Move) bool { return m.To.Node == id }
		if l.isNodeFailed(id) && (!l.nodesToReplace[id] || slices.ContainsFunc(l.Moves, receives)) {
			nodes = append(nodes, string(id))
		}
	}
	return nodes
}

// ZoneText returns a member's zone for operators.
func ZoneText(zone string) string {
	if zone == "" {
		return "none"
	}
	return strconv.Quote(zone)
}

// EtaMillis returns how long bytes take at a rate, in milliseconds, or 0 if the rate is 0.
func EtaMillis(bytes, perSecond uint64) uint64 {
	if perSecond == 0 {
		return 0
	}
	return uint64(float64(bytes) / float64(perSecond) * 1000)
}
