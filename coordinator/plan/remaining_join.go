package plan

import (
	"maps"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// joinProgress returns the remaining work of a join, and its total. planned and all are the results of attributedWork.
//
// A join stores no total, and a plan that is blocked lacks moves (remaining_blockers.go). Then the total is the last
// one that this leader has reported, or else the node's fair share.
func (l *Remaining) joinProgress(op *kringv1.Operation, planned, all Share) (left, total Share) {
	node := ring.NodeID(op.GetNodeId())
	if op.GetMoved() == nil { // below ring.OperationsLevel, only the node's copies show what has moved
		held := l.copiesOnNode(node)
		all = Share{Copies: held.Copies + planned.Copies, Bytes: held.Bytes + planned.Bytes}
	}
	off := l.nodeTarget(node).Off - len(l.deferredPartitions)
	if off > 0 && l.planningBlocker(op).blocks() && !l.receiveBlockers[node].blocks() {
		// A partition takes part in one move at a time, so the plan may leave the node short. The next plan has these copies.
		short := Share{Copies: uint32(off), Bytes: uint64(off) * l.meanCopyBytes()}
		planned.Copies, planned.Bytes = planned.Copies+short.Copies, planned.Bytes+short.Bytes
		all.Copies, all.Bytes = all.Copies+short.Copies, all.Bytes+short.Bytes
	}
	all = all.atLeast(planned)
	hindered := l.isStalled(op)
	if !hindered && (planned.Copies > 0 || l.planIsCurrent) {
		l.Pace.setJoinTotal(op.GetId(), all, l.Control.Open)
		return planned, all
	}
	known := l.Pace.joinTotal(op.GetId())
	if known.Copies == 0 && (hindered && (all.Copies == 0 || l.unreachableMemberBlocker().blocks()) || l.planPredates(op)) {
		known = l.fairShareOfCopies(node)
	}
	total = all.atLeast(known)
	planned.Copies, planned.Bytes = planned.Copies+total.Copies-all.Copies, planned.Bytes+total.Bytes-all.Bytes
	return planned, total
}

// isAnyJoinProgressing reports whether op is a join, and another node that joins is receiving copies.
func (l *Remaining) isAnyJoinProgressing(op *kringv1.Operation) bool {
	return op.GetKind() == state.OpJoin && slices.ContainsFunc(l.Control.Open, func(other *kringv1.Operation) bool {
		return other.GetKind() == state.OpJoin && l.Of(other).moving > 0
	})
}

// copiesOnNode returns the in-sync copies of a node. It uses only the partition map, so the next leader returns the same.
func (l *Remaining) copiesOnNode(node ring.NodeID) (held Share) {
	for i := range l.Table.Partitions {
		p := &l.Table.Partitions[i]
		if !state.NamesNode(p.InSync, node) {
			continue
		}
		held.Copies++
		held.Bytes += copySizeOf(l.Bytes, p.ID)
	}
	return held
}

// fairShareOfCopies returns the copies of a node by its weight, beside the nodes that are up.
func (l *Remaining) fairShareOfCopies(node ring.NodeID) Share {
	var own, all uint64
	for i := range l.Table.Members {
		m := &l.Table.Members[i]
		if m.Node == node {
			own = uint64(m.Weight)
		}
		if m.Node == node || m.State == ring.MemberUp {
			all += uint64(m.Weight)
		}
	}
	partitions := uint64(len(l.Table.Partitions))
	copies := min(partitions, partitions*uint64(l.Table.Settings.Replicas)*own/max(all, 1))
	return Share{Copies: uint32(copies), Bytes: l.meanCopyBytes() * copies}
}

// meanCopyBytes returns the mean size of a copy.
func (l *Remaining) meanCopyBytes() (bytes uint64) {
	for i := range l.Table.Partitions {
		bytes += copySizeOf(l.Bytes, l.Table.Partitions[i].ID)
	}
	return bytes / uint64(max(len(l.Table.Partitions), 1))
}

// setJoinTotal remembers the total of a join, and forgets those of joins that are not open. p may be nil.
func (p *Pace) setJoinTotal(id uint64, total Share, open []*kringv1.Operation) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.joinTotals[id]; !known {
		maps.DeleteFunc(p.joinTotals, func(kept uint64, _ Share) bool {
			return !slices.ContainsFunc(open, func(op *kringv1.Operation) bool { return op.GetId() == kept })
		})
	}
	if p.joinTotals == nil {
		p.joinTotals = map[uint64]Share{}
	}
	p.joinTotals[id] = total
}

// joinTotal returns what setJoinTotal has remembered. p may be nil.
func (p *Pace) joinTotal(id uint64) Share {
	if p == nil {
		return Share{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.joinTotals[id]
}
