package plan

import (
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Remaining holds the remaining steps of the leader's plan at one moment.
type Remaining struct {
	Table   *ring.Table
	Control state.Control
	Moves   []Move
	targets []ring.NodeTarget
	out     map[ring.NodeID]bool // as in Input
	// settled: the plan is up to date with Table, so a step that it does not contain is done.
	settled  bool
	busy     bool   // the plan has steps left, after which another plan may follow
	planned  uint64 // version of the partition map for which the plan's targets were computed; 0: there is no plan
	Bytes    func(ring.PartitionID) uint64
	Under    map[ring.PartitionID]Share // transfers in progress; Bytes counts the received bytes
	Received map[ring.NodeID]uint64     // bytes a second that each node receives
	View     View
	Pace     *Pace // nil: no remaining times
	Now      time.Time
}

// Share is an operation's part of the plan: copies to move, those of them in transfer, bytes, and bytes received a
// second.
type Share struct {
	Copies, moving   uint32
	Bytes, PerSecond uint64
}

// Of returns the remaining work of op. A drain, removal or replacement is done when no partition names the node,
// whatever the plan says. A change of the number of copies is done when every partition has that number. For all other
// kinds, the plan's moves from and to the node count.
func (l *Remaining) Of(op *kringv1.Operation) Share {
	var s Share
	count := func(id ring.PartitionID, moving bool) {
		s.Copies++
		size := uint64(0)
		if l.Bytes != nil {
			size = l.Bytes(id)
		}
		if moving {
			s.moving++
			size -= min(size, l.Under[id].Bytes)
			s.PerSecond += l.Under[id].PerSecond
		}
		s.Bytes += size
	}
	switch node := ring.NodeID(op.GetNodeId()); op.GetKind() {
	case state.OpDrain, state.OpRemove, state.OpReplace:
		for i := range l.Table.Partitions {
			if p := &l.Table.Partitions[i]; l.isFrom(p, node) {
				count(p.ID, l.inTransfer(p) && !state.NamesNode(p.Joining, node))
			}
		}
		// If the node has failed, its copies are re-replicated.
		for i := range l.Moves {
			if m := &l.Moves[i]; l.isDead(node) && m.Reason == ring.ReasonRepair && !m.To.IsZero() &&
				!l.isFrom(&l.Table.Partitions[m.Partition], node) {
				count(m.Partition, m.UnderWay)
			}
		}
	case state.OpReplication:
		for i := range l.Table.Partitions {
			p := &l.Table.Partitions[i]
			missing, moving := l.missing(p), l.inTransfer(p)
			for n := range missing {
				count(p.ID, n == 0 && moving)
			}
			if missing <= 0 && moving {
				count(p.ID, true)
			} else if missing < 0 {
				s.Copies++ // to delete a copy moves no bytes
			}
		}
	default:
		for i := range l.Moves {
			if m := &l.Moves[i]; l.belongs(m, op, node) {
				count(m.Partition, m.UnderWay)
			}
		}
	}
	return s
}

// isFrom reports whether p has a copy on the node.
func (l *Remaining) isFrom(p *ring.Partition, node ring.NodeID) bool {
	return state.NamesNode(p.InSync, node) || state.NamesNode(p.Joining, node)
}

// inTransfer reports whether p has a joiner that receives its copy.
func (l *Remaining) inTransfer(p *ring.Partition) bool {
	return !l.isDead(p.Primary.Node) && slices.ContainsFunc(p.Joining, func(r ring.Replica) bool {
		return l.Table.Holds(r) && !l.isDead(r.Node) && !l.Table.Member(r.Node).Aside() && !l.View[r.Node].NoSpace
	})
}

// isDead reports whether the node has failed in the leader's view.
func (l *Remaining) isDead(node ring.NodeID) bool { return l.View[node].Health == Failed }

// belongs reports whether op, which gives a node its share, must wait for the move. Moves that another paused operation
// holds do not count. For a weight or zone, repairs and drains do not count either.
func (l *Remaining) belongs(m *Move, op *kringv1.Operation, node ring.NodeID) bool {
	if !m.touches(node) || m.To.IsZero() {
		return false
	}
	if op.GetKind() != state.OpJoin && op.GetKind() != state.OpUndrain && (m.Reason == ring.ReasonRepair || m.Reason == ring.ReasonDrain) {
		return false
	}
	paused, _ := l.Control.Paused()
	return m.UnderWay || !paused[m.From.Node] && !paused[m.To.Node] || paused[node]
}

// Done reports whether op is certainly complete.
func (l *Remaining) Done(op *kringv1.Operation) bool {
	if l.Of(op).Copies > 0 || l.unplanned(op) != "" {
		return false
	}
	switch op.GetKind() {
	case state.OpDrain, state.OpRemove, state.OpReplace:
		return l.settled || l.View != nil && !l.isDead(ring.NodeID(op.GetNodeId()))
	case state.OpReplication:
		return true
	}
	return l.settled
}

// Progress returns the progress of op.
func (l *Remaining) Progress(op *kringv1.Operation) *kringv1.OperationProgress {
	p := &kringv1.OperationProgress{Operation: op}
	if state.Ended(op) {
		return p
	}
	s := l.Of(op)
	if s.Copies == 0 && l.predates(op) {
		s = Share{Copies: op.GetCopiesTotal(), Bytes: op.GetBytesTotal()}
	}
	total := s
	if op.GetKind() == state.OpJoin {
		s, total = l.ofJoin(op, s)
	} else if s.Copies == 0 && l.unplanned(op) != "" {
		s.Copies = l.offShare(ring.NodeID(op.GetNodeId()))
		total = s
	}
	s.PerSecond = l.rateOf(op, s)
	p.CopiesLeft, p.CopiesMoving, p.BytesLeft, p.BytesPerSecond = s.Copies, s.moving, s.Bytes, s.PerSecond
	if l.unplanned(op) == "" {
		p.EtaMillis = l.millisOf(op, s)
	}
	shown := proto.CloneOf(op)
	if shown.GetMessage() == "" {
		shown.Message = l.waits(op, s)
	}
	// Plans change, so raise the total to at least the remaining work.
	shown.CopiesTotal, shown.BytesTotal = max(shown.GetCopiesTotal(), total.Copies), max(shown.GetBytesTotal(), total.Bytes)
	p.Operation = shown
	return p
}

// predates reports whether the plan was computed before op started, and so lacks its moves. The id of an operation and
// the version of a partition map are both log indexes.
func (l *Remaining) predates(op *kringv1.Operation) bool {
	return !l.settled && l.planned > 0 && l.planned < op.GetId()
}

// rateOf returns the bytes a second that op moves. It uses the counters of the nodes: most transfers end between two
// heartbeats, and so have no rate of their own. If several operations send to the same nodes, each gets a part by its
// transfers in progress.
func (l *Remaining) rateOf(op *kringv1.Operation, s Share) uint64 {
	var all uint64
	for _, rate := range l.Received {
		all += rate
	}
	switch kind := op.GetKind(); {
	case s.Copies == 0 || op.GetState() == state.OpPaused:
		return 0
	case kind == state.OpJoin || kind == state.OpUndrain:
		return max(s.PerSecond, l.Received[ring.NodeID(op.GetNodeId())])
	case l.only() != nil:
		return max(s.PerSecond, all)
	}
	moving := s.moving
	for _, other := range l.Control.Open {
		if other.GetId() != op.GetId() {
			moving += l.Of(other).moving
		}
	}
	return max(s.PerSecond, all*uint64(s.moving)/uint64(max(moving, 1)))
}

// waits returns why op makes no progress, or "".
func (l *Remaining) waits(op *kringv1.Operation, s Share) string {
	switch {
	case op.GetState() == state.OpPaused:
		return ""
	case s.moving > 0:
		return ""
	case l.Control.Rebalance.GetPaused() && s.Copies > 0:
		return "waits: moves are paused (kring rebalance resume)"
	}
	why := l.unplanned(op)
	if why == "" && s.Copies > 0 {
		why = l.obstacle(op)
	}
	if why == "" {
		return ""
	}
	return "waits: " + why
}

// Balance returns the copies and primaries of every node, now and after the current plan.
func (l *Remaining) Balance() []*kringv1.NodeBalance {
	targets := map[ring.NodeID]ring.NodeTarget{}
	for _, t := range l.targets {
		targets[t.Node] = t
	}
	out := make([]*kringv1.NodeBalance, 0, len(l.Table.Members))
	for _, n := range balanceOf(l.Table) {
		t := targets[n.Node]
		out = append(out, &kringv1.NodeBalance{
			NodeId: string(n.Node), CopiesBefore: uint32(n.Copies), CopiesAfter: uint32(t.Copies),
			PrimariesBefore: uint32(n.Primaries), PrimariesAfter: uint32(t.Primaries), Share: t.Share,
		})
	}
	return out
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
