package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A plan moves no copy of a partition that is incomplete, and none to a node that cannot receive it. So a plan without
// moves proves that an operation is done only if nothing hinders it. Each reason names a node, and what ends the wait.

// unplanned returns why op may need moves that the plan does not have, or "".
func (l *Remaining) unplanned(op *kringv1.Operation) string {
	switch node := ring.NodeID(op.GetNodeId()); op.GetKind() {
	case state.OpReplication:
		return "" // the partition map shows all its work
	case state.OpGroups:
		if op.GetGroupSize() == 0 {
			return "" // no copy has to move
		}
		return l.hindrance()
	case state.OpDrain, state.OpRemove, state.OpReplace:
		if why := cmp.Or(l.absentSuccessor(op), l.away(ring.NodeID(op.GetOtherNodeId()))); why != "" {
			return why
		}
		if l.anyDead(op) && l.anyMissing() {
			return l.awayMember() // the map no longer says which partitions the node had
		}
		return ""
	default:
		if why := l.away(node); why != "" {
			return why
		}
		off := l.target(node).Off > 0
		if why := l.cannotReceive(node); why != "" && (off || l.target(node).Share == 0 && op.GetKind() != state.OpZone) {
			return why
		}
		if op.GetKind() != state.OpZone && !off {
			return ""
		}
		if why := l.hindrance(); why != "" || l.reweighs(op) >= 0 || float64(l.target(node).Copies) < l.target(node).Share {
			return why
		}
		return l.crampedBeside(node)
	}
}

// absentSuccessor returns that the successor of a replacement is no member yet, or "".
func (l *Remaining) absentSuccessor(op *kringv1.Operation) string {
	if id := op.GetOtherNodeId(); op.GetKind() == state.OpReplace && l.Table.Member(ring.NodeID(id)) == nil {
		return fmt.Sprintf("%s has not joined yet: start it (kring node --id %s --data DIR --join ADDRESS)", id, id)
	}
	return ""
}

// crampedBeside returns which other node has no room for the copies of node, or "".
func (l *Remaining) crampedBeside(node ring.NodeID) string {
	for _, n := range l.targets {
		if n.Cramped && n.Node != node {
			return l.cannotReceive(n.Node)
		}
	}
	return ""
}

// pausedBy returns which other operation holds moves of op, or "".
func (l *Remaining) pausedBy(op *kringv1.Operation) string {
	leaving := leavingOf(op)
	for _, other := range l.Control.Open {
		if other.GetState() == state.OpPaused && slices.ContainsFunc(l.Moves, func(m Move) bool {
			return m.held && (leaving[m.From.Node] || leaving == nil && l.belongs(&m, op)) &&
				slices.ContainsFunc(state.Subjects(other), func(id string) bool { return m.touches(ring.NodeID(id)) })
		}) {
			return fmt.Sprintf("operation %d, %s, is paused: resume it, or cancel it", other.GetId(), state.Describe(other))
		}
	}
	return ""
}

// hindrance returns why a later plan may have more moves, or "".
func (l *Remaining) hindrance() string {
	if why := l.awayMember(); why != "" {
		return why
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; l.isMoving(p) {
			return fmt.Sprintf("copies on %s are not in sync yet", p.Joining[0].Node)
		}
	}
	if !l.busy {
		return ""
	}
	for i := range l.Table.Partitions {
		if why := l.incomplete(&l.Table.Partitions[i]); why != "" {
			return why
		}
	}
	return "other copies or primaries move first"
}

// obstacle returns why no copy of op is moving, or "".
func (l *Remaining) obstacle(op *kringv1.Operation) string {
	if why := l.rereplicationBefore(op); why != "" {
		return why
	}
	planned, own := map[ring.PartitionID]ring.NodeID{}, nodeSet{ring.NodeID(op.GetNodeId()): true}
	maps.Copy(own, leavingOf(op))
	for i := range l.Moves {
		planned[l.Moves[i].Partition] = l.Moves[i].To.Node
	}
	for i := range l.Table.Partitions {
		p := &l.Table.Partitions[i]
		to, moves := planned[p.ID]
		var why string
		switch kind := op.GetKind(); {
		case kind == state.OpReplication && l.missing(p) == 0, kind != state.OpReplication && !own.in(p) && !moves:
		case l.Unopened[p.ID] != "":
			why = l.Unopened[p.ID]
		case to != "":
			why = l.busySidelined(to)
		case moves && l.missing(p) < 0:
			why = l.incomplete(p)
		case kind == state.OpReplication || state.Leaves(op):
			why = l.noPlace(p)
		}
		if why != "" {
			return why
		}
	}
	return l.awayMember()
}

// rereplicationBefore returns which re-replication must end before any copy can leave the nodes of op, or "".
func (l *Remaining) rereplicationBefore(op *kringv1.Operation) string {
	leaving := leavingOf(op)
	if leaving == nil || l.Of(op).moving > 0 {
		return ""
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; leaving.count(p.InSync) > 0 && l.missing(p) > 0 && l.isMoving(p) && l.Unopened[p.ID] == "" {
			return fmt.Sprintf("re-replications come first: copies on %s are not in sync yet", p.Joining[0].Node)
		}
	}
	return ""
}

// incomplete returns why p may lose no copy now, or "".
func (l *Remaining) incomplete(p *ring.Partition) string {
	for _, r := range slices.Concat(p.InSync, p.Joining) {
		if why := l.away(r.Node); why != "" && (!l.out[r.Node] && l.Table.Member(r.Node).State != ring.MemberDraining || p.IsInSync(r)) {
			return why
		}
	}
	return l.behind(p)
}

// noPlace returns why the plan has no move for p.
func (l *Remaining) noPlace(p *ring.Partition) string {
	if why := l.incomplete(p); why != "" {
		return why
	}
	held := slices.Concat(p.InSync, p.Joining)
	for i := range l.Table.Members {
		m := &l.Table.Members[i]
		if why := l.cannotReceive(m.Node); why != "" && m.State != ring.MemberDraining && (m.Full || !slices.Contains(held, m.Replica())) {
			return why
		}
	}
	if !l.settled {
		return "" // the next plan may have a move
	}
	return "no other node can take a copy: add a node"
}

// behind returns which sidelined copy of p lacks data, or "".
func (l *Remaining) behind(p *ring.Partition) string {
	for _, r := range p.Joining {
		switch {
		case !l.Table.Holds(r) || l.isDead(r.Node) || l.Table.Member(r.Node).Full:
		case l.View[r.Node].NoSpace:
			return l.cannotReceive(r.Node)
		case l.Table.StandsBy(r) && !l.View.Follows(l.Table, p, r):
			return fmt.Sprintf("%s is sidelined, and its copies are behind: if that lasts, repair its host, or add a node", r.Node)
		}
	}
	return ""
}

// busySidelined returns why a sidelined node takes no further copy, or "".
func (l *Remaining) busySidelined(node ring.NodeID) string {
	if m := l.Table.Member(node); m == nil || !m.Sidelined {
		return ""
	}
	return l.cannotReceive(node)
}

// awayMember returns why the first member that should answer does not, or "". Nodes that are out do not count: the plan
// replaces their copies.
func (l *Remaining) awayMember() string {
	for i := range l.Table.Members {
		if m := &l.Table.Members[i]; m.State != ring.MemberDraining && !l.out[m.Node] {
			if why := l.away(m.Node); why != "" {
				return why
			}
		}
	}
	return ""
}

// away returns why a node does not answer, or "".
func (l *Remaining) away(node ring.NodeID) string {
	switch m := l.Table.Member(node); {
	case m == nil || l.View.Standing(m) < ring.StandingAway:
		return ""
	case l.View.Standing(m) == ring.StandingAway:
		return fmt.Sprintf("%s is stopping or unreachable", node)
	}
	for _, op := range l.Control.Open {
		if op.GetKind() == state.OpReplace && op.GetOtherNodeId() == string(node) { // that forbids its removal
			return fmt.Sprintf("%s is down: start it, or cancel operation %d and remove it", node, op.GetId())
		}
	}
	return fmt.Sprintf("%s is down: start it, or remove it", node)
}

// cannotReceive returns why a node does not get every copy that it should, or "".
func (l *Remaining) cannotReceive(node ring.NodeID) string {
	switch m := l.Table.Member(node); {
	case m == nil || l.away(node) != "":
		return l.away(node)
	case l.View[node].Full || m.Full || l.target(node).Cramped:
		return fmt.Sprintf("the disk of %s has no room for more copies: free space on it, or add a node", node)
	case m.Sidelined:
		return fmt.Sprintf("%s is sidelined: repair its host; 'kring sideline' says why", node)
	}
	return ""
}

// target returns what the plan leaves a node with.
func (l *Remaining) target(node ring.NodeID) ring.NodeTarget {
	if at := slices.IndexFunc(l.targets, func(n ring.NodeTarget) bool { return n.Node == node }); at >= 0 {
		return l.targets[at]
	}
	return ring.NodeTarget{}
}

// missing returns how many copies p lacks. It is negative if p has too many.
func (l *Remaining) missing(p *ring.Partition) int {
	return int(l.Table.Settings.Replicas) - len(p.InSync) - len(l.following(p))
}

// following returns the sidelined copies of p that could enter its in-sync set at once.
func (l *Remaining) following(p *ring.Partition) []ring.Replica {
	return Filter(p.Joining, func(r ring.Replica) bool { return l.View.Follows(l.Table, p, r) })
}

// anyMissing reports whether a partition lacks copies.
func (l *Remaining) anyMissing() bool {
	return slices.ContainsFunc(l.Table.Partitions, func(p ring.Partition) bool { return l.missing(&p) > 0 })
}
