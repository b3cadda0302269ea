package plan

import (
	"maps"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// ofJoin returns the remaining work of a join, and its total. planned is its part of the plan.
//
// A join stores no total: that is the node's copies plus the planned ones. But a plan that is hindered lacks moves
// (hindrance.go). Then the total is the last one that this leader has told, or else the node's fair share.
func (l *Remaining) ofJoin(op *kringv1.Operation, planned Share) (left, total Share) {
	node := ring.NodeID(op.GetNodeId())
	held := l.heldBy(node)
	total = Share{Copies: held.Copies + planned.Copies, Bytes: held.Bytes + planned.Bytes}
	hindered := l.unplanned(op) != ""
	if !hindered && (planned.Copies > 0 || l.settled) {
		l.Pace.keepJoin(op.GetId(), total, l.Control.Open)
		return planned, total
	}
	known := l.Pace.join(op.GetId())
	if known.Copies == 0 && (hindered || l.predates(op)) {
		known = l.fairShare(node)
	}
	total = Share{Copies: max(total.Copies, known.Copies), Bytes: max(total.Bytes, known.Bytes)}
	planned.Copies, planned.Bytes = total.Copies-held.Copies, total.Bytes-held.Bytes
	return planned, total
}

// heldBy returns the in-sync copies of a node. It uses only the partition map, so the next leader returns the same.
func (l *Remaining) heldBy(node ring.NodeID) (held Share) {
	for i := range l.Table.Partitions {
		p := &l.Table.Partitions[i]
		if !state.NamesNode(p.InSync, node) {
			continue
		}
		held.Copies++
		held.Bytes += sizeOf(l.Bytes, p.ID)
	}
	return held
}

// fairShare returns the copies of a node by its weight, beside the nodes that are up.
func (l *Remaining) fairShare(node ring.NodeID) (share Share) {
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
	for i := 0; l.Bytes != nil && i < len(l.Table.Partitions); i++ {
		share.Bytes += l.Bytes(l.Table.Partitions[i].ID)
	}
	return Share{Copies: uint32(copies), Bytes: share.Bytes / max(partitions, 1) * copies}
}

// keepJoin remembers the total of a join, and forgets those of joins that are not open. p may be nil.
func (p *Pace) keepJoin(id uint64, total Share, open []*kringv1.Operation) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.joins[id]; !known {
		maps.DeleteFunc(p.joins, func(kept uint64, _ Share) bool {
			return !slices.ContainsFunc(open, func(op *kringv1.Operation) bool { return op.GetId() == kept })
		})
	}
	if p.joins == nil {
		p.joins = map[uint64]Share{}
	}
	p.joins[id] = total
}

// join returns what keepJoin has remembered. p may be nil.
func (p *Pace) join(id uint64) Share {
	if p == nil {
		return Share{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.joins[id]
}
