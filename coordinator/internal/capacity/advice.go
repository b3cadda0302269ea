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

// Highest returns the highest figure, or nil. Unlike Peak, it may be the time of a disk that has no queue.
func (f *Forecast) Highest() *kringv1.Bottleneck { return f.highest(false) }

func (f *Forecast) highest(needsQueue bool) (peak *kringv1.Bottleneck) {
	for _, id := range f.ids {
		l := f.loads[id]
		resource, part := resourceCPU, l.cpu
		if (l.diskHasQueue || !needsQueue) && l.disk > l.cpu {
			resource, part = resourceDisk, l.disk
		}
		if peak == nil || percent(part) > peak.GetPercent() {
			peak = &kringv1.Bottleneck{NodeId: string(id), Resource: resource, Percent: percent(part)}
		}
	}
	return peak
}

// UnknownNodes returns how many nodes run whose load is not known.
func (m *Model) UnknownNodes() int { return len(m.reports) - len(m.nodes) }

// Summary returns the figures of the status, and a warning if the cluster could not carry its load after the loss of
// one node. now is the result of Now.
func (m *Model) Summary(now *Forecast) (*kringv1.Capacity, []*kringv1.Concern) {
	c := &kringv1.Capacity{UnknownNodes: uint32(m.UnknownNodes())}
	for i := range m.table.Members {
		id := m.table.Members[i].Node
		c.Busiest = higher(c.GetBusiest(), scarcest(id, m.Utilization(now, id, 0)))
	}
	members := m.Staying(m.table)
	if len(m.nodes) == 0 || len(members) <= int(max(m.table.Settings.MinInSync, 1)) {
		return c, nil
	}
	var overload *kringv1.Bottleneck
	var overloadedBy ring.NodeID
	for _, lost := range likelyLosses(members, m.present) {
		rest := without(members, lost)
		for _, p := range []placement{m.afterFailover(lost), m.balanced(rest)} {
			f := m.forecast(rest, p)
			if b := f.Highest(); b != nil && higher(c.GetAfterLoss(), b) == b {
				c.AfterLoss, c.LostNode = b, string(lost)
			}
			if b := f.Peak(); b.GetPercent() > max(OverloadPercent, overload.GetPercent()) {
				overload, overloadedBy = b, lost
			}
		}
	}
	if overload == nil {
		return c, nil
	}
	c.AfterLoss, c.LostNode, c.NodesToAdd = overload, string(overloadedBy), uint32(m.NodesToAdd(members))
	return c, []*kringv1.Concern{overloadWarning(c)}
}

// scarcest returns the highest figure of a node, or nil if it has none.
func scarcest(id ring.NodeID, u *kringv1.Utilization) (b *kringv1.Bottleneck) {
	if u == nil {
		return nil
	}
	resources := []string{resourceCPU, resourceDisk, resourceSpace}
	for i, figure := range []*uint32{u.CpuPercent, u.DiskPercent, u.SpacePercent} {
		if figure != nil {
			b = higher(b, &kringv1.Bottleneck{NodeId: string(id), Resource: resources[i], Percent: *figure})
		}
	}
	return b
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
