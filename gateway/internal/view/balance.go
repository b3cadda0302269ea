package view

import (
	"math"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// noiseThreshold says when the ratio of an amount to its share means nothing: no node reaches minAmount, and none
// exceeds its share by minExcess.
type noiseThreshold struct{ minAmount, minExcess float64 }

// The planner ignores differences below minExcess. At 30 requests a second, chance changes a node's sample by about
// 7%. That is less than a third of the excess from which the views call a node uneven.
var (
	loadNoise  = noiseThreshold{minAmount: 30, minExcess: 20}
	bytesNoise = noiseThreshold{minAmount: 32 << 20, minExcess: 32 << 20}
)

// peak returns the node with the highest amount against its share, or nil if that is noise. Nodes without a share do not count.
func (n noiseThreshold) peak(nodes []*kringv1.Balance_Node, of func(*kringv1.Balance_Node) (amount, share float64)) *api.Peak {
	var peak api.Peak
	matters := false
	for _, node := range nodes {
		amount, share := of(node)
		if share <= 0 {
			continue
		}
		matters = matters || amount >= n.minAmount || amount-share >= n.minExcess
		if amount/share > peak.Ratio {
			peak = api.Peak{Node: node.GetNodeId(), Ratio: amount / share}
		}
	}
	if !matters {
		return nil
	}
	peak.Ratio = rounded(peak.Ratio)
	return &peak
}

func rounded(v float64) float64 { return math.Round(v*1000) / 1000 }

// The planner keeps the weight of a hot partition until a lower load has lasted, and in an idle cluster for ever. The
// partition is cooled while its load is below one of these limits, which are those of a partition without a weight.
const (
	minHotLoad   = 5 // requests a second
	minHotFactor = 2 // times the load of an ordinary partition
)

// ordinaryLoad returns the mean load of the partitions that are not listed as hot.
func ordinaryLoad(b *kringv1.Balance, partitions uint32) float64 {
	load, count := b.GetLoad(), float64(partitions)
	for _, h := range b.GetHeavy() {
		if h.GetHot() {
			load, count = load-h.GetLoad(), count-1
		}
	}
	return load / max(count, 1)
}

func viewSpread(b *kringv1.Balance, partitions uint32) *api.Spread {
	if b == nil {
		return nil
	}
	load := loadNoise
	if b.GetHotPartitions() > 0 {
		load.minAmount = load.minExcess // the planner goes by the load, so no count can stand in for it
	}
	v := &api.Spread{
		Load: rounded(b.GetLoad()), Bytes: b.GetBytes(), HotPartitions: int(b.GetHotPartitions()), LargePartitions: int(b.GetLargePartitions()),
		Busiest: load.peak(b.GetNodes(), func(n *kringv1.Balance_Node) (amount, share float64) { return n.GetLoad(), n.GetLoadShare() }),
		Fullest: bytesNoise.peak(b.GetNodes(), func(n *kringv1.Balance_Node) (amount, share float64) {
			return float64(n.GetBytes()), float64(n.GetBytesShare())
		}),
		Heavy: []api.HeavyPartition{},
	}
	hotLoad := max(minHotLoad, minHotFactor*ordinaryLoad(b, partitions))
	for _, h := range b.GetHeavy() {
		v.Heavy = append(v.Heavy, api.HeavyPartition{
			Partition: h.GetPartition(), Hot: h.GetHot(), Large: h.GetLarge(), Load: rounded(h.GetLoad()), Bytes: h.GetBytes(), Primary: h.GetPrimary(),
			Cooled: h.GetHot() && h.GetLoad() < hotLoad,
		})
	}
	return v
}

// LocateHeavyPartitions adds the nodes that have a copy to each heavy partition of s. Both arguments may be nil.
func LocateHeavyPartitions(s *api.Spread, t *ring.Table) {
	if s == nil || t == nil {
		return
	}
	for i := range s.Heavy {
		h := &s.Heavy[i]
		if p := t.Partition(ring.PartitionID(h.Partition)); p != nil {
			for _, r := range t.Copies(p) {
				h.Nodes = append(h.Nodes, string(r.Node))
			}
		}
	}
}

func amountsByNode(b *kringv1.Balance) map[string]*api.Amounts {
	amounts := make(map[string]*api.Amounts, len(b.GetNodes()))
	for _, n := range b.GetNodes() {
		amounts[n.GetNodeId()] = &api.Amounts{
			Load: rounded(n.GetLoad()), LoadShare: rounded(n.GetLoadShare()), Bytes: n.GetBytes(), BytesShare: n.GetBytesShare(),
		}
	}
	return amounts
}
