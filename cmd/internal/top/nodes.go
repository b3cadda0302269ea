package top

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// Ranks of nodes in the list.
const (
	rankHealthy = iota
	rankChanging
	rankErrors // unhealthy nodes rank above it, by their severity
)

// maxReservedNodeRows is the most rows that nodes which need attention take from the later sections.
const maxReservedNodeRows = 10

// nodeSection has a row for each node. Those that are unhealthy or take part in a change come first.
func nodeSection(s *Snapshot, o *Options) (section, bool) {
	m := s.Members.Value
	if m == nil {
		return section{head: joinFitting(o.Width, " ", styledLine(faint, "NODES  "), noDataLine(s.Members.Error))}, s.Cluster.Value != nil
	}
	ranks, notable := nodeRanks(s), 0
	nodes := slices.Clone(m.Nodes)
	slices.SortFunc(nodes, func(a, b api.Node) int {
		return cmp.Or(cmp.Compare(ranks[b.Node], ranks[a.Node]), compareNatural(a.Node, b.Node))
	})
	for i := range nodes {
		notable += oneIf(ranks[nodes[i].Node] > rankHealthy)
	}
	head, rows := layoutTable(o.Width, nodeColumns(s, nodes, o)...)
	return section{head: head, rows: rows, minRows: max(3, min(notable+1, maxReservedNodeRows, o.Height/3)), rowsPerRound: 4, overflowLine: func(n int) line {
		return styledLine(faint, "… "+hiddenNodesText(nodes[len(nodes)-n:]))
	}}, true
}

func nodeRanks(s *Snapshot) map[string]int {
	changes := map[string]bool{}
	for _, op := range s.groupedOperations() {
		for _, node := range append(slices.Clip(op.Subjects()), op.By) {
			changes[node] = changes[node] || op.Ended == nil
		}
	}
	ranks := map[string]int{}
	for i := range s.Members.Value.Nodes {
		switch n := &s.Members.Value.Nodes[i]; {
		case api.Severity(n.Label) > 0:
			ranks[n.Node] = rankErrors + api.Severity(n.Label)
		case n.Report != nil && n.Report.Load != nil && n.Report.Load.ErrorsPerSecond > 0:
			ranks[n.Node] = rankErrors
		case n.Label != "up" || changes[n.Node]:
			ranks[n.Node] = rankChanging
		default:
			ranks[n.Node] = rankHealthy
		}
	}
	return ranks
}

func hiddenNodesText(nodes []api.Node) string {
	up := 0
	for i := range nodes {
		if nodes[i].Label == "up" {
			up++
		}
	}
	if up == len(nodes) {
		return fmt.Sprintf("%d more, up", len(nodes))
	}
	return fmt.Sprintf("%d more, %d of them up", len(nodes), up)
}

// compareNatural orders n2 before n10.
func compareNatural(a, b string) int {
	headA, numberA := splitNumber(a)
	headB, numberB := splitNumber(b)
	return cmp.Or(cmp.Compare(headA, headB), cmp.Compare(len(numberA), len(numberB)), cmp.Compare(numberA, numberB))
}

func splitNumber(s string) (head, number string) {
	head = strings.TrimRight(s, "0123456789")
	return head, s[len(head):]
}

var stateStyles = map[string]style{
	"up": good, "down": bad, "suspect": bad, "leaving": warn, "draining": warn, "drained": accent, "sidelined": warn, "full": bad,
}

// nodeTable has all columns that the rows of nodes can have.
type nodeTable struct {
	node, state, zone, group, weight, moves              *column
	copies, copyBar, primaries, primaryBar, note         *column
	disk, free, reads, writes, requests, latency, failed *column
	cpu, diskTime, space                                 *column
}

func newNodeTable(s *Snapshot, nodes []api.Node, o *Options) *nodeTable {
	number := func(title string) *column { return &column{title: title, alignRight: true} }
	t := &nodeTable{
		node: &column{title: "NODE"}, state: &column{title: "STATE"}, zone: &column{title: "ZONE"},
		group: number("GROUP"), weight: number("WEIGHT"), moves: number("MOVES"),
		copies: number("COPIES"), copyBar: &column{bars: []gauge{}},
		primaries: number("LEADS"), primaryBar: &column{bars: []gauge{}}, note: &column{title: "NOTE"},
		disk: number("DISK"), free: number("FREE"), reads: number("READS/S"), writes: number("WRITES/S"), requests: number("REQ/S"),
		cpu: number("CPU"), diskTime: number("DISK TIME"), space: number("SPACE"),
		latency: number("P99"), failed: number("ERRORS/S"),
	}
	to, from := moveCountsByNode(s.Rebalance.Value)
	var zones []string
	for i := range nodes {
		zones = append(zones, nodes[i].Zone)
	}
	bars, names, zoneNames := newNodeBars(s, nodes), shortNodeNames(s, o), shortenNames(zones, nameColumnWidth(o))
	estimated := slices.ContainsFunc(nodes, func(n api.Node) bool { return n.Utilization != nil })
	for i := range nodes {
		n := &nodes[i]
		t.node.addNames(strong, names, "", n.Node)
		t.state.add(stateStyles[n.Label], sanitize(n.Label))
		t.zone.addNames(normal, zoneNames, "", n.Zone)
		t.group.add(normal, output.Group(n.Group))
		t.weight.add(normal, strconv.FormatUint(uint64(n.Weight), 10))
		t.copies.add(normal, copiesText(n))
		t.primaries.add(normal, strconv.Itoa(n.Primaries))
		t.note.add(accent, sanitize(n.Note))
		t.copyBar.bars, t.primaryBar.bars = append(t.copyBar.bars, bars.copies(n)), append(t.primaryBar.bars, bars.primaries(s, n))
		t.moves.add(accent, movesText(to[n.Node], from[n.Node]))
		t.addUtilization(n.Utilization, estimated)
		if n.Report == nil || n.Report.Load == nil || n.Label == "down" {
			for _, c := range []*column{t.disk, t.free, t.reads, t.writes, t.requests, t.latency, t.failed} {
				c.add(faint, "")
			}
			continue
		}
		l := n.Report.Load
		t.disk.add(normal, output.Size(l.BytesOnDisk))
		t.reads.add(normal, output.Rate(l.ReadsPerSecond))
		t.writes.add(normal, output.Rate(l.WritesPerSecond))
		t.requests.add(normal, output.Rate(l.ReadsPerSecond+l.WritesPerSecond))
		t.free.add(normal, output.Size(l.DiskFreeBytes))
		t.latency.add(normal, latencyText(l.P99Micros))
		t.failed.add(bad, errorsText(l.ErrorsPerSecond))
	}
	return t
}

// addUtilization adds how full a node is. If that is known of no node, the cells are empty, and the columns disappear.
func (t *nodeTable) addUtilization(u *api.Utilization, estimated bool) {
	var cpu, diskTime, space string
	if estimated {
		cpu, diskTime, space = u.Cells()
	}
	t.cpu.add(normal, cpu)
	t.diskTime.add(normal, diskTime)
	t.space.add(normal, space)
}

// nodeColumns returns sets of columns, the one for the widest screen first. No set has an empty column.
func nodeColumns(s *Snapshot, nodes []api.Node, o *Options) [][]*column {
	t := newNodeTable(s, nodes, o)
	sets := t.countColumnSets()
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return n.Amounts != nil }) {
		sets = t.loadColumnSets(bytesColumns(s, nodes), loadColumns(s, nodes))
	}
	sets = append(sets, []*column{t.node, t.state, t.copies, t.primaries, t.failed}, []*column{t.node, t.state, t.copies}, []*column{t.node, t.state})
	for i := range sets {
		sets[i] = slices.DeleteFunc(sets[i], func(c *column) bool {
			return len(c.cells) > 0 && !slices.ContainsFunc(c.cells, func(cell span) bool { return cell.text != "" })
		})
	}
	return sets
}

// narrowerColumnSets returns all columns, and then one more set for each step, which lacks the columns of that step too.
func narrowerColumnSets(all []*column, steps ...[]*column) [][]*column {
	sets := [][]*column{all}
	for _, step := range steps {
		all = slices.DeleteFunc(slices.Clone(all), func(c *column) bool { return slices.Contains(step, c) })
		sets = append(sets, all)
	}
	return sets
}

// countColumnSets compare the copies and primaries with their shares.
func (t *nodeTable) countColumnSets() [][]*column {
	first := []*column{t.node, t.state, t.zone, t.group, t.weight, t.copies, t.copyBar, t.primaries}
	return slices.Concat(
		narrowerColumnSets(slices.Concat(first, []*column{
			t.primaryBar, t.note, t.moves, t.cpu, t.diskTime, t.space,
			t.disk, t.free, t.reads, t.writes, t.latency, t.failed,
		}), []*column{t.primaryBar}),
		narrowerColumnSets(slices.Concat(first, []*column{
			t.note, t.moves, t.cpu, t.diskTime, t.space, t.disk, t.free, t.requests, t.latency, t.failed,
		}), []*column{t.weight, t.disk}, []*column{t.free}, []*column{t.copyBar}, []*column{t.diskTime, t.space},
			[]*column{t.group}, []*column{t.latency, t.note}, []*column{t.moves}, []*column{t.zone}))
}

// loadColumnSets compare the bytes and the load with their shares.
func (t *nodeTable) loadColumnSets(bytes, load amountColumns) [][]*column {
	return narrowerColumnSets([]*column{
		t.node, t.state, t.zone, t.group, t.weight, t.copies, t.primaries, t.note, t.moves,
		bytes.value, bytes.bar, bytes.ratio, load.value, load.bar, load.ratio,
		t.cpu, t.diskTime, t.space, t.disk, t.free, t.reads, t.writes, t.latency, t.failed,
	}, []*column{t.reads, t.writes}, []*column{t.weight, t.disk}, []*column{bytes.bar}, []*column{load.bar},
		[]*column{t.free}, []*column{t.diskTime, t.space}, []*column{t.latency},
		[]*column{t.group}, []*column{t.moves}, []*column{load.value}, []*column{t.note}, []*column{t.zone}, []*column{bytes.value, bytes.ratio})
}

// latencyText returns "" if there were no requests, or the node does not report their latency.
func latencyText(micros uint64) string {
	if micros == 0 {
		return ""
	}
	return output.Latency(micros)
}

func errorsText(perSecond float64) string {
	if perSecond == 0 {
		return ""
	}
	return output.Rate(max(perSecond, 1))
}

// copiesText returns how many copies a node has in sync or sidelined, and how many more are catching up or waiting.
func copiesText(n *api.Node) string {
	if n.WaitingCopies > 0 {
		return strings.TrimPrefix(fmt.Sprintf("%d, %d waiting", n.Copies, n.WaitingCopies), "0, ")
	}
	if n.Report != nil && n.Report.JoiningCopies > n.SidelinedCopies() {
		return fmt.Sprintf("%d+%d", n.Copies, n.Report.JoiningCopies)
	}
	return strconv.Itoa(n.Copies + n.SidelinedCopies())
}

func movesText(to, from int) string {
	switch {
	case to > 0 && from > 0:
		return fmt.Sprintf("+%d −%d", to, from)
	case to > 0:
		return fmt.Sprintf("+%d", to)
	case from > 0:
		return fmt.Sprintf("−%d", from)
	}
	return ""
}

// nodeBars draws the copies and primaries of all nodes to one scale. It ends at the highest number that a node has or
// should have.
type nodeBars struct {
	desiredCopies           map[string]float64
	primariesPerWeight      float64
	copyScale, primaryScale float64
}

func newNodeBars(s *Snapshot, nodes []api.Node) *nodeBars {
	b := &nodeBars{desiredCopies: s.desiredCopiesByNode()}
	primaries, weight := 0.0, 0.0
	for i := range nodes {
		primaries += float64(nodes[i].Primaries)
		weight += primaryWeight(s, &nodes[i])
	}
	if weight > 0 {
		b.primariesPerWeight = primaries / weight
	}
	for i := range nodes {
		n := &nodes[i]
		b.copyScale = max(b.copyScale, float64(n.Copies+n.SidelinedCopies()), b.desiredCopies[n.Node])
		b.primaryScale = max(b.primaryScale, float64(n.Primaries), b.primariesPerWeight*primaryWeight(s, n))
	}
	return b
}

func (b *nodeBars) copies(n *api.Node) gauge {
	return scaledGauge(float64(n.Copies+n.SidelinedCopies()), b.desiredCopies[n.Node], b.copyScale)
}
func (b *nodeBars) primaries(s *Snapshot, n *api.Node) gauge {
	return scaledGauge(float64(n.Primaries), b.primariesPerWeight*primaryWeight(s, n), b.primaryScale)
}

// scaledGauge extends the scale by a tenth, so that the mark of a full node is visible too.
func scaledGauge(amount, share, scale float64) gauge {
	if scale == 0 {
		return gauge{style: accent}
	}
	scale *= 1.1
	return gauge{fraction: amount / scale, markPosition: share / scale, style: accent}
}
