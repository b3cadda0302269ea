package top

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// spread returns the leader's measurement, or an empty one if there is none.
func (s *Snapshot) spread() *api.Spread {
	if c := s.Cluster.Value; c != nil && c.Balance != nil {
		return c.Balance
	}
	return &api.Spread{}
}

// figure is the highest amount that a node has against its share.
type figure struct {
	name  string
	ratio float64
	node  string // empty for counts
}

// figures returns what the planner evens out now. That is bytes and load, or else the numbers of copies and primaries. Heavy partitions
// make those numbers unequal on purpose. So an idle cluster with hot partitions has no figure for its primaries.
func figures(s *Snapshot) (all []figure) {
	add := func(measured string, peak *api.Peak, heavy int, counted string, ratio float64) {
		if peak != nil {
			all = append(all, figure{measured, peak.Ratio, clean(peak.Node)})
		} else if heavy == 0 && ratio > 0 {
			all = append(all, figure{counted, ratio, ""})
		}
	}
	b := s.spread()
	copies, primaries := balance(s)
	add("bytes", b.Fullest, b.LargePartitions, "copies", copies)
	add("load", b.Busiest, b.HotPartitions, "leads", primaries)
	return all
}

// balanceLine shows how evenly the nodes are used.
func balanceLine(s *Snapshot, o *Options) line {
	name := field("balance")
	if s.Members.Value == nil {
		return append(name, unknown(s.Members.Error)...)
	}
	var all []line
	names := nodeNames(s, o)
	for _, f := range figures(s) {
		one := line{{f.name + " ", normal}, {fmt.Sprintf("%.2f", f.ratio), ratioLook(f.ratio)}}
		if f.node != "" {
			one = append(one, span{" on " + names.of(f.node), normal})
		}
		all = append(all, one)
	}
	if heavy := s.spread().HeavyText(); heavy != "" {
		all = append(all, say(accent, heavy))
	}
	if len(all) == 0 {
		return append(name, span{"nothing placed yet", faint})
	}
	all[0] = append(name, all[0]...)
	return parts(o.Width, "   ", append(all, stale(&s.Members, s.Now), say(faint, "(most against its share)"))...)
}

// Limits for the ratio of an amount to its share. The planner aims for even or less. A ratio above uneven is marked as bad.
const (
	even   = 1.10
	uneven = 1.25
)

func ratioLook(r float64) style {
	switch {
	case r > uneven:
		return bad
	case r > even:
		return warn
	}
	return good
}

// balance returns the highest number of copies, and of primaries, that a node has relative to its share, over the mean.
// 0 means that there are none. Nodes with a share of 0 do not count.
func balance(s *Snapshot) (copies, primaries float64) {
	shares := s.shares()
	var c, l tally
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
	if n.State != "up" || n.Sidelined || n.Primaries == 0 && outsideZones(s, n) {
		return 0
	}
	return float64(n.Weight)
}

// outsideZones reports whether the cluster prefers another zone for its primaries.
func outsideZones(s *Snapshot, n *api.Node) bool {
	c := s.Cluster.Value
	return c != nil && c.Primaries != nil && len(c.Primaries.Zones) > 0 && c.Primaries.Zones[0] != n.Zone
}

// tally finds the highest amount relative to its share.
type tally struct{ amount, share, most float64 }

func (t *tally) add(amount, share float64) {
	if share > 0 {
		t.amount, t.share, t.most = t.amount+amount, t.share+share, max(t.most, amount/share)
	}
}

func (t *tally) ratio() float64 {
	if t.amount == 0 {
		return 0
	}
	return t.most * t.share / t.amount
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
	c := amountColumns{&column{title: title, right: true}, &column{title: "SHARE", right: true}, &column{bars: []gauge{}}}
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
			ratio = span{fmt.Sprintf("%.2f×", amount/share), ratioLook(amount / share)}
		}
		c.value.cells, c.ratio.cells = append(c.value.cells, value), append(c.ratio.cells, ratio)
		c.bar.bars = append(c.bar.bars, scaled(amount, share, scale))
	}
	return c
}

func bytesColumns(s *Snapshot, nodes []api.Node) amountColumns {
	return newAmountColumns("BYTES", nodes, s.spread().Fullest, 1<<20, func(a *api.Amounts) (amount, share float64, text string) {
		return float64(a.Bytes), float64(a.BytesShare), output.Size(a.Bytes)
	})
}

func loadColumns(s *Snapshot, nodes []api.Node) amountColumns {
	return newAmountColumns("LOAD", nodes, s.spread().Busiest, 20, func(a *api.Amounts) (amount, share float64, text string) {
		return a.Load, a.LoadShare, output.Rate(a.Load)
	})
}

func heavyKind(h *api.HeavyPartition) string {
	switch {
	case h.Hot && h.Large:
		return "hot+large"
	case h.Hot:
		return "hot"
	}
	return "large"
}

// heavySection lists the partitions that the planner places by their load or bytes. Hot and large ones take turns, so that a short
// section has both kinds.
func heavySection(s *Snapshot, o *Options) (section, bool) {
	kind, partition := &column{title: "HEAVY"}, &column{title: "PARTITION", right: true}
	load, bytes := &column{title: "LOAD", right: true}, &column{title: "BYTES", right: true}
	primary, nodes := &column{title: "PRIMARY"}, &column{title: "COPIES ON"}
	b, names := s.spread(), nodeNames(s, o)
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
	head, rows := table(o.Width, []*column{kind, partition, load, bytes, primary, nodes}, []*column{kind, partition, load, bytes, primary})
	return section{head: head, rows: rows, least: 2, turns: 1}, len(rows) > 0
}
