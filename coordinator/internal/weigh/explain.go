package weigh

import (
	"fmt"
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const maxHeavyPerEvent = 3

// Explain returns events with the measurements that have led to the new weights next. b is the Balance of the last sample.
func Explain(next *kringv1.Weights, b *kringv1.Balance, s *Sample) (events []*kringv1.Event) {
	add := func(skew *kringv1.Skew, quantity, heaviest string, of func(*kringv1.Balance_Node) (amount, share, near float64)) {
		var worst *kringv1.Balance_Node
		var ratio, nearPart float64
		for _, n := range b.GetNodes() {
			if amount, share, near := of(n); share > 0 && amount/share > ratio {
				worst, ratio, nearPart = n, amount/share, near/amount
			}
		}
		if skew == nil || worst == nil {
			return
		}
		text := fmt.Sprintf("%s has %.2f times its share of the %s", worst.GetNodeId(), ratio, quantity)
		if nearPart > 0 {
			text += fmt.Sprintf(", and %.0f%% of them are near reads", 100*nearPart)
		}
		if ids := skew.GetPartitions(); len(ids) > 0 {
			text += fmt.Sprintf("; %s partitions: %s", heaviest, strings.Trim(fmt.Sprint(ids[:min(len(ids), maxHeavyPerEvent)]), "[]"))
		}
		events = append(events, &kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, NodeId: worst.GetNodeId(), Text: text})
	}
	add(next.GetLoad(), "requests", "hottest", func(n *kringv1.Balance_Node) (amount, share, near float64) {
		return n.GetLoad(), n.GetLoadShare(), s.NearReads[ring.NodeID(n.GetNodeId())]
	})
	add(next.GetBytes(), "bytes", "largest", func(n *kringv1.Balance_Node) (amount, share, near float64) {
		return float64(n.GetBytes()), float64(n.GetBytesShare()), 0
	})
	return events
}
