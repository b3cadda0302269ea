package plan

import (
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The minimum of an operation is what any plan must move for it:
//
//   - A drain, removal or replacement: each copy of its nodes once.
//   - More copies of each partition: the missing ones.
//   - Groups: the copies outside the groups of the first plan.
//   - A zone: the copies that must leave a crowded zone.
//   - A join, an undrain, a weight or a zone: the difference between the node's copies before and after.

// Count sets the totals of op, which starts with l's plan. It also sets what Minimum needs later.
func (l *Remaining) Count(op *kringv1.Operation) {
	a := l.accountOf(op)
	op.CopiesTotal, op.BytesTotal = a.total().Copies, a.total().Bytes
	var least Share
	if leaving := leavingNodes(op); leaving != nil || op.GetKind() == state.OpReplication {
		for i := range l.Table.Partitions {
			p := &l.Table.Partitions[i]
			staying := len(p.InSync) + len(p.Joining) - leaving.countReplicas(p.InSync) - leaving.countReplicas(p.Joining)
			if lacking := int(l.Table.Settings.Replicas) - staying; lacking > 0 {
				l.addCopies(&least, p.ID, lacking, lacking, false)
			}
		}
	} else if op.GetKind() == state.OpGroups {
		least = l.Of(op)
	} else {
		held := l.copiesOnNode(ring.NodeID(op.GetNodeId()))
		op.HeldBefore = &kringv1.Amount{Copies: held.Copies, Bytes: held.Bytes}
		for i := range l.Moves {
			if m := &l.Moves[i]; op.GetKind() == state.OpZone && m.Reason == ring.ReasonSpread && !m.To.IsZero() && !m.UnderWay {
				l.addCopies(&least, m.Partition, 1, 1, false)
			}
		}
	}
	op.Minimum = &kringv1.Amount{Copies: least.Copies, Bytes: least.Bytes}
}

// Minimum returns the minimum of op, which is done. Its time assumes that all nodes send at the present rate limit. It is
// 0 if op was faster, because the limit has changed or did not hold for its moves. Minimum returns nil if op has no account.
func (l *Remaining) Minimum(op *kringv1.Operation) *kringv1.Amount {
	if op.GetMoved() == nil {
		return nil
	}
	least := &kringv1.Amount{Copies: op.GetMinimum().GetCopies(), Bytes: op.GetMinimum().GetBytes()}
	if !state.Leaves(op) && !state.OfCluster(op) {
		node := ring.NodeID(op.GetNodeId())
		held, before := l.copiesOnNode(node), op.GetHeldBefore()
		for i := range l.Moves {
			if m := &l.Moves[i]; m.From.Node == node && m.To.IsZero() && l.Table.Partitions[m.Partition].IsInSync(m.From) {
				held.Copies, held.Bytes = held.Copies-1, held.Bytes-copySizeOf(l.Bytes, m.Partition)
			}
		}
		least.Copies = max(least.Copies, max(held.Copies, before.GetCopies())-min(held.Copies, before.GetCopies()))
		least.Bytes = max(least.Bytes, max(held.Bytes, before.GetBytes())-min(held.Bytes, before.GetBytes()))
	}
	senders := min(uint64(least.Copies), uint64(len(l.Table.Members)))
	least.Millis = EtaMillis(least.Bytes+uint64(least.Copies)*l.CopyCost, senders*l.Control.Rebalance.GetNodeBytesPerSecond())
	if int64(least.Millis) > l.Now.UnixMilli()-op.GetStartedUnixMillis() {
		least.Millis = 0
	}
	return least
}
