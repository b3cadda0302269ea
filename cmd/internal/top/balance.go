package top

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// measuredBalance returns the leader's measurement, or an empty one if there is none.
func (s *Snapshot) measuredBalance() *api.Spread {
	if c := s.Cluster.Value; c != nil && c.Balance != nil {
		return c.Balance
	}
	return &api.Spread{}
}

// imbalance is the highest amount that a node has against its share.
type imbalance struct {
	name  string
	ratio float64
	node  string // empty for counts
}

// imbalances returns what the planner evens out now. That is bytes and load, or else the numbers of copies and primaries. Heavy partitions
// make those numbers unequal on purpose. So an idle cluster with hot partitions has no figure for its primaries.
func imbalances(s *Snapshot) (all []imbalance) {
	add := func(measured string, peak *api.Peak, heavy int, counted string, ratio float64) {
		if peak != nil {
			all = append(all, imbalance{measured, peak.Ratio, sanitize(peak.Node)})
		} else if heavy == 0 && ratio > 0 {
			all = append(all, imbalance{counted, ratio, ""})
		}
	}
	b := s.measuredBalance()
	copies, primaries := countImbalance(s)
	add("bytes", b.Fullest, b.LargePartitions, "copies", copies)
	add("load", b.Busiest, b.HotPartitions, "leads", primaries)
	return all
}

// balanceLine shows how evenly the nodes are used.
func balanceLine(s *Snapshot, o *Options) line {
	name := headerLabel("balance")
	if s.Members.Value == nil {
		return append(name, noDataLine(s.Members.Error)...)
	}
	var all []line
	names := shortNodeNames(s, o)
	for _, f := range imbalances(s) {
		one := line{{f.name + " ", normal}, {fmt.Sprintf("%.2f", f.ratio), ratioStyle(f.ratio)}}
		if f.node != "" {
			one = append(one, span{" on " + names.displayName(f.node), normal})
		}
		all = append(all, one)
	}
	if heavy := s.measuredBalance().HeavyText(); heavy != "" {
		all = append(all, styledLine(accent, heavy))
	}
	if len(all) == 0 {
		return append(name, span{"nothing placed yet", faint})
	}
	all[0] = append(name, all[0]...)
	return joinFitting(o.Width, "   ", append(all, stalenessLine(&s.Members, s.Now), styledLine(faint, "(most against its share)"))...)
}

// Limits for the ratio of an amount to its share. The planner aims for even or less. A ratio above uneven is marked as bad.
const (
	maxGoodRatio = 1.10
	maxWarnRatio = 1.25
)

func ratioStyle(r float64) style {
	switch {
	case r > maxWarnRatio:
		return bad
	case r > maxGoodRatio:
		return warn
	}
	return good
}

// countImbalance returns the highest number of copies, and of primaries, that a node has relative to its share, over the mean.
// 0 means that there are none. Nodes with a share of 0 do not count.
func countImbalance(s *Snapshot) (copies, primaries float64) {
	shares := s.desiredCopiesByNode()
	var c, l imbalanceAccumulator
	for i := range s.Members.Value.Nodes {
		n := &s.Members.Value.Nodes[i]
		share, known := shares[n.Node]
		if !known && n.State == "up" {
			share = float64(n.Weight)
		}
		if share > 0 {
			c.add(float64(n.Copies+n.SidelinedCopies()), share)
			l.add(float64(n.Primaries), primaryWeight(s, n))
		}
	}
	return c.ratio(), l.ratio()
}

// primaryWeight returns the weight of a node, or 0 if it should have no primaries.
func primaryWeight(s *Snapshot, n *api.Node) float64 {
	if n.State != "up" || n.Sidelined || n.Primaries == 0 && outsidePreferredZone(s, n) {
		return 0
	}
	return float64(n.Weight)
}

// outsidePreferredZone reports whether the cluster prefers another zone for its primaries.
func outsidePreferredZone(s *Snapshot, n *api.Node) bool {
	c := s.Cluster.Value
	return c != nil && c.Primaries != nil && len(c.Primaries.Zones) > 0 && c.Primaries.Zones[0] != n.Zone
}

// imbalanceAccumulator finds the highest amount relative to its share.
type imbalanceAccumulator struct{ totalAmount, totalShare, maxAmountPerShare float64 }

func (a *imbalanceAccumulator) add(amount, share float64) {
	if share > 0 {
		a.totalAmount, a.totalShare, a.maxAmountPerShare = a.totalAmount+amount, a.totalShare+share, max(a.maxAmountPerShare, amount/share)
	}
}

func (a *imbalanceAccumulator) ratio() float64 {
	if a.totalAmount == 0 {
		return 0
	}
	return a.maxAmountPerShare * a.totalShare / a.totalAmount
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// amountColumns show the load or the bytes of the nodes against their shares.
type amountColumns struct{ value, ratio, bar *column }

// newAmountColumns draws bars to a scale of least or more, so that a trickle fills none. Without a peak, ratios are noise, and stay empty.
func newAmountColumns(
	title string, nodes []api.Node, peak *api.Peak, least float64, of func(*api.Amounts) (amount, share float64, text string),
) amountColumns {
	c := amountColumns{&column{title: title, alignRight: true}, &column{title: "SHARE", alignRight: true}, &column{bars: []gauge{}}}
	scale := least
	for i := range nodes {
		if a := nodes[i].Amounts; a != nil {
			amount, share, _ := of(a)
			scale = max(scale, amount, share)
		}
	}
	for i := range nodes {
		var amount, share float64
		var value, ratio span
		if a := nodes[i].Amounts; a != nil && nodes[i].Label != "down" {
			amount, share, value.text = of(a)
		}
		if peak != nil && share > 0 {
			ratio = span{fmt.Sprintf("%.2f×", amount/share), ratioStyle(amount / share)}
		}
		c.value.cells, c.ratio.cells = append(c.value.cells, value), append(c.ratio.cells, ratio)
		c.bar.bars = append(c.bar.bars, scaledGauge(amount, share, scale))
	}
	return c
}

func bytesColumns(s *Snapshot, nodes []api.Node) amountColumns {
	return newAmountColumns("BYTES", nodes, s.measuredBalance().Fullest, 1<<20, func(a *api.Amounts) (amount, share float64, text string) {
		return float64(a.Bytes), float64(a.BytesShare), output.Size(a.Bytes)
	})
}

func loadColumns(s *Snapshot, nodes []api.Node) amountColumns {
	return newAmountColumns("LOAD", nodes, s.measuredBalance().Busiest, 20, func(a *api.Amounts) (amount, share float64, text string) {
		return a.Load, a.LoadShare, output.Rate(a.Load)
	})
}

func heavyKind(h *api.HeavyPartition) string {
	hot := "hot"
	if h.Cooled {
		hot = "cooled"
	}
	switch {
	case h.Hot && h.Large:
		return hot + "+large"
	case h.Hot:
		return hot
	}
	return "large"
}

// heavySection lists the partitions that the planner places by their load or bytes. Hot and large ones take turns, so that a short
// section has both kinds.
func heavySection(s *Snapshot, o *Options) (section, bool) {
	kind, partition := &column{title: "HEAVY"}, &column{title: "PARTITION", alignRight: true}
	load, bytes := &column{title: "LOAD", alignRight: true}, &column{title: "BYTES", alignRight: true}
	primary, nodes := &column{title: "PRIMARY"}, &column{title: "COPIES ON"}
	b, names := s.measuredBalance(), shortNodeNames(s, o)
	heavy, rank, seen := slices.Clone(b.Heavy), map[uint32]int{}, map[bool]int{}
	for _, h := range heavy {
		rank[h.Partition] = seen[h.Hot]
		seen[h.Hot]++
	}
	slices.SortStableFunc(heavy, func(x, y api.HeavyPartition) int { return rank[x.Partition] - rank[y.Partition] })
	for i := range heavy {
		h := &heavy[i]
		kind.add(accent, heavyKind(h))
		partition.add(strong, strconv.FormatUint(uint64(h.Partition), 10))
		load.add(normal, output.Rate(h.Load))
		bytes.add(normal, output.Size(h.Bytes))
		primary.addNames(normal, names, "", h.Primary)
		nodes.addNames(normal, names, " ", h.Nodes...)
	}
	head, rows := layoutTable(o.Width, []*column{kind, partition, load, bytes, primary, nodes}, []*column{kind, partition, load, bytes, primary})
	return section{head: head, rows: rows, minRows: 2, rowsPerRound: 1}, len(rows) > 0
}
