package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// OverloadPercent is the load above which a node cannot serve all its requests.
	OverloadPercent = 100
	// TargetPercent is the highest load that advice aims at. It leaves room for the error of the estimate.
	TargetPercent = 85

	// These bound the nodes whose loss is tried. With two of a zone, its weakest node survives at least one loss.
	maxLosses, maxLossesPerZone = 6, 2
	// Advice adds at most maxGrowth times the present nodes.
	maxGrowth = 4
)

// The resources of a node.
const (
	resourceCPU   = "cpu"
	resourceDisk  = "disk"
	resourceSpace = "space"
)

// Describe returns a phrase such as "120% of its CPU".
func Describe(b *kringv1.Bottleneck) string {
	names := map[string]string{resourceCPU: "CPU", resourceDisk: "disk time", resourceSpace: "disk space"}
	return fmt.Sprintf("%d%% of its %s", b.GetPercent(), names[b.GetResource()])
}

// higher returns the bottleneck with the higher figure. Either may be nil.
func higher(a, b *kringv1.Bottleneck) *kringv1.Bottleneck {
	if a == nil || b.GetPercent() > a.GetPercent() {
		return b
	}
	return a
}

// Peak returns the highest load for which there is evidence, or nil if no load is known.
func (f *Forecast) Peak() *kringv1.Bottleneck { return f.highest(true) }

// Highest returns the highest figure, or nil. Unlike Peak, it may be the time of a disk that has no queue, or the time
// in which a node waits for a processor. Neither need grow with the load.
func (f *Forecast) Highest() *kringv1.Bottleneck { return f.highest(false) }

func (f *Forecast) highest(needsEvidence bool) *kringv1.Bottleneck {
	var busiest ring.NodeID
	var highest uint32
	for _, id := range f.ids {
		if _, u, _ := f.loads[id].scarcest(needsEvidence); busiest == "" || percent(u.part) > highest {
			busiest, highest = id, percent(u.part)
		}
	}
	if busiest == "" {
		return nil
	}
	return f.loads[busiest].bottleneck(string(busiest), needsEvidence)
}

// scarcest returns the resource with the highest figure, and whether that is the time of waiting for a processor.
func (l load) scarcest(needsEvidence bool) (resource string, u usage, waiting bool) {
	resource, u = resourceCPU, l.cpu
	if !needsEvidence && percent(l.waiting) > percent(u.part) {
		u, waiting = usage{part: l.waiting}, true
	}
	if (l.diskHasQueue || !needsEvidence) && percent(l.disk.part) > percent(u.part) {
		return resourceDisk, l.disk, false
	}
	return resource, u, waiting
}

func (l load) bottleneck(id string, needsEvidence bool) *kringv1.Bottleneck {
	resource, u, waiting := l.scarcest(needsEvidence)
	b := u.bottleneck(id, resource)
	b.Waiting = waiting
	return b
}

func (u usage) bottleneck(id, resource string) *kringv1.Bottleneck {
	return &kringv1.Bottleneck{
		NodeId: id, Resource: resource, Percent: percent(u.part), SharedWith: uint32(u.sharedWith),
	}
}

// raiseTo raises each figure to that of now, and returns f. A lost node stops writing its copies, but that frees
// nothing for the nodes on its machine: they must write these copies again.
func (f *Forecast) raiseTo(now *Forecast) *Forecast {
	for id, l := range f.loads {
		l.cpu.part = max(l.cpu.part, now.loads[id].cpu.part)
		l.disk.part = max(l.disk.part, now.loads[id].disk.part)
		f.loads[id] = l
	}
	return f
}

// UnknownNodes returns how many nodes run whose load is not known.
func (m *Model) UnknownNodes() int { return len(m.reports) - len(m.nodes) }

// Summary returns the figures of the status, and warnings if the nodes or the gateways lack room. now is the result of
// Now.
func (m *Model) Summary(now *Forecast) (c *kringv1.Capacity, warnings []*kringv1.Concern) {
	c = &kringv1.Capacity{
		Busiest: now.Highest(), Gateway: m.busiestGateway(m.gateways, now.demands, false),
		UnknownNodes: uint32(m.UnknownNodes()),
	}
	spaces := m.spaces(m.present, nil)
	for i := range m.table.Members {
		id := m.table.Members[i].Node
		if space, known := spaces[id]; known {
			c.Busiest = higher(c.GetBusiest(), space.bottleneck(string(id), resourceSpace))
		}
	}
	if m.addLoss(c, now) {
		warnings = append(warnings, overloadWarning(c))
	}
	if warning := m.gatewayWarning(now); warning != nil {
		warnings = append(warnings, warning)
	}
	return c, warnings
}

// addLoss adds the figures after the worst loss of one node to c, and reports whether it would overload another.
func (m *Model) addLoss(c *kringv1.Capacity, now *Forecast) bool {
	members := m.Staying(m.table)
	if len(m.nodes) == 0 || len(members) <= int(max(m.table.Settings.MinInSync, 1)) {
		return false
	}
	var overload *kringv1.Bottleneck
	var overloadedBy ring.NodeID
	for _, lost := range likelyLosses(members, m.present) {
		rest := without(members, lost)
		for _, p := range []placement{m.afterFailover(lost), m.balanced(rest)} {
			f := m.forecast(rest, p).raiseTo(now)
			if b := f.Highest(); b != nil && higher(c.GetAfterLoss(), b) == b {
				c.AfterLoss, c.LostNode = b, string(lost)
			}
			if b := f.Peak(); b.GetPercent() > max(OverloadPercent, overload.GetPercent()) {
				overload, overloadedBy = b, lost
			}
		}
	}
	if overload == nil {
		return false
	}
	c.AfterLoss, c.LostNode, c.NodesToAdd = overload, string(overloadedBy), uint32(m.NodesToAdd(members))
	return true
}

// Staying returns the members of t that run or do not exist yet, and are meant to hold copies.
func (m *Model) Staying(t *ring.Table) (members []ring.Member) {
	for i := range t.Members {
		member := &t.Members[i]
		_, runs := m.reports[member.Node]
		if member.State == ring.MemberUp && (runs || m.table.Member(member.Node) == nil) {
			members = append(members, *member)
		}
	}
	return members
}

func without(members []ring.Member, id ring.NodeID) []ring.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m ring.Member) bool { return m.Node == id })
}

// likelyLosses returns the nodes whose loss is likely to be the worst.
func likelyLosses(members []ring.Member, p placement) (ids []ring.NodeID) {
	work := func(m ring.Member) float64 { return p.shares[m.Node].primary + p.shares[m.Node].copy }
	busiestFirst := func(a, b ring.Member) int { return cmp.Compare(work(b), work(a)) }
	tried := map[string]int{}
	for _, m := range slices.SortedStableFunc(slices.Values(members), busiestFirst) {
		if zone, _ := ring.SplitZone(m.Zone); tried[zone] < maxLossesPerZone && len(ids) < maxLosses {
			tried[zone]++
			ids = append(ids, m.Node)
		}
	}
	return ids
}

// NodesToAdd returns how many nodes members need besides, to stay within TargetPercent after the loss of one. It
// returns 0 if they need none, or if no number suffices.
func (m *Model) NodesToAdd(members []ring.Member) int {
	limit := min(maxGrowth*len(members), ring.MaxMembers-len(members))
	grown := withNewNodes(members, limit)
	added := sort.Search(limit+1, func(added int) bool {
		all := grown[:len(members)+added]
		return !slices.ContainsFunc(likelyLosses(all, m.balanced(all)), func(lost ring.NodeID) bool {
			rest := without(all, lost)
			return m.forecast(rest, m.balanced(rest)).Peak().GetPercent() > TargetPercent
		})
	})
	if added > limit {
		return 0
	}
	return added
}

// withNewNodes returns members and count further ones, each in the zone that has the least weight so far.
func withNewNodes(members []ring.Member, count int) []ring.Member {
	weights := map[string]uint32{}
	for i := range members {
		zone, _ := ring.SplitZone(members[i].Zone)
		weights[zone] += members[i].Weight
	}
	zones, all := slices.Sorted(maps.Keys(weights)), slices.Clone(members)
	for i := range count {
		zone := slices.MinFunc(zones, func(a, b string) int { return cmp.Compare(weights[a], weights[b]) })
		weights[zone] += ring.DefaultWeight
		// No member has this ID, because IDs have no spaces.
		all = append(all, ring.Member{Node: ring.NodeID(fmt.Sprint("new ", i)), Zone: zone, Weight: ring.DefaultWeight})
	}
	return all
}

func overloadWarning(c *kringv1.Capacity) *kringv1.Concern {
	peak := c.GetAfterLoss()
	remedy := "give the nodes more CPU or faster disks, or spread hot keys ('kring busy'): more nodes would not suffice"
	if n := int(c.GetNodesToAdd()); n > 0 {
		remedy = fmt.Sprintf("add %s; preview that with 'kring rebalance --dry-run --add %d'",
			wording.Plural(n, "node"), n)
	}
	return concern.New(concern.Capacity, remedy,
		"the cluster could not carry its load without %s: %s would need %s",
		c.GetLostNode(), peak.GetNodeId(), Describe(peak))
}
