package adopt

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

const maxListedItems = 5

// Evidence is everything that is known about the decisions of the coordinators. Set the fields, call FetchRecords,
// then Reconcile.
type Evidence struct {
	ClusterID string // empty: the cluster that the nodes agree on
	// BaseTable is the partition map of the coordinators. It may be old, and has no partitions if they have none.
	BaseTable       *ring.Table
	Overrides       map[ring.NodeID]state.Override // the overrides that the coordinators know
	RetiredStores   map[ring.StoreID]bool          // disks that were replaced or removed
	Alive           []ring.NodeID                  // nodes that are alive according to gossip
	AcceptedMissing map[ring.NodeID]bool           // nodes that an operator accepted as missing

	records map[ring.NodeID]*Records // has only the nodes that answered
}

// Reconcile combines the newest decisions in the evidence. It is a pure function.
//
// Every write that was acknowledged under a configuration is on all of its in-sync replicas. Each of them saved its
// promise for the configuration before the partition opened. So if all nodes answer, the highest epoch that any of them
// knows is the newest that matters. The coordinators may have decided later configurations, but no node has acted on
// them. Their epochs are never used again, because the restore count rises.
func (e *Evidence) Reconcile() *Result {
	f := &Result{AwaitedNodes: []ring.NodeID{}, Access: e.newestAccessList()}
	for _, id := range slices.Sorted(maps.Keys(e.records)) {
		f.AnsweredNodes = append(f.AnsweredNodes, string(id))
	}
	newest := e.newestTable()
	e.checkClusterIDs(f)
	e.checkBootCounts(newest, f)
	f.Overrides = e.mergeNodeOverrides(newest)
	f.Table = &ring.Table{Version: newest.Version, Settings: e.mergeSettings(newest, f), Members: e.mergeMembers(newest, f.Overrides)}
	f.Version = newest.Version
	for _, r := range e.records {
		if e.isSameCluster(r) {
			f.Version = max(f.Version, r.tableVersion, r.tableVersionFloor)
		}
	}
	e.mergePartitions(newest, f)
	e.findMissingNodes(newest, f)
	return f
}

// newestTable returns the partition map of the coordinators, or the newest one of a node if that is newer.
func (e *Evidence) newestTable() *ring.Table {
	newest := e.BaseTable
	for _, id := range slices.Sorted(maps.Keys(e.records)) {
		if t := e.records[id].table; t != nil && t.Formed() && t.Version > newest.Version && e.isSameCluster(e.records[id]) {
			newest = t
		}
	}
	return newest
}

// isSameCluster reports whether the records are of this cluster.
func (e *Evidence) isSameCluster(r *Records) bool {
	return r.clusterID != "" && (e.ClusterID == "" || r.clusterID == e.ClusterID)
}

func (e *Evidence) checkClusterIDs(f *Result) {
	clusters := map[string][]string{}
	for _, id := range slices.Sorted(maps.Keys(e.records)) {
		if c := e.records[id].clusterID; c != "" {
			clusters[c] = append(clusters[c], string(id))
		}
	}
	if e.ClusterID != "" {
		clusters[e.ClusterID] = append(clusters[e.ClusterID], "the coordinators")
	}
	if len(clusters) > 1 {
		var texts []string
		for _, c := range slices.Sorted(maps.Keys(clusters)) {
			texts = append(texts, strings.Join(clusters[c], ", ")+" of "+c)
		}
		f.conflicts = append(f.conflicts, "they belong to several clusters: "+strings.Join(texts, "; "))
	}
}

// checkBootCounts finds disks that are copies or were set back to an earlier state. They lack the promises made since then.
func (e *Evidence) checkBootCounts(newest *ring.Table, f *Result) {
	for _, id := range slices.Sorted(maps.Keys(e.records)) {
		r := e.records[id]
		if old := newest.Member(id); old != nil && e.isSameCluster(r) && old.Store == r.member.Store && r.member.Boot < old.Boot {
			f.conflicts = append(f.conflicts, fmt.Sprintf("node %s starts for the %d. time by its data directory, and its %d. start is known: the directory "+
				"is a copy or was set back", id, r.member.Boot, old.Boot))
		}
	}
}

// mergeNodeOverrides returns the weights and zones that operators have set. The coordinators know them, unless a node holds a
// newer partition map. In that case, every difference between the map and the registration of a node is an override.
func (e *Evidence) mergeNodeOverrides(newest *ring.Table) map[ring.NodeID]state.Override {
	if newest == e.BaseTable {
		return e.Overrides
	}
	out := map[ring.NodeID]state.Override{}
	for id, r := range e.records {
		old := newest.Member(id)
		if old == nil || !e.isSameCluster(r) {
			continue
		}
		o := state.Override{RegisteredWeight: r.member.Weight, RegisteredZone: r.member.Zone}
		o.SetWeight(old.Weight)
		o.SetZone(old.Zone, old.Zone == "")
		if !o.SetsNothing() {
			out[id] = o
		}
	}
	return out
}

// mergeMembers returns the members of the newest partition map and all other nodes of the cluster. It describes a node that
// answered by its own records, with the overrides applied.
func (e *Evidence) mergeMembers(newest *ring.Table, overrides map[ring.NodeID]state.Override) []ring.Member {
	byID, set := map[ring.NodeID]ring.Member{}, &state.State{Table: newest, Overrides: overrides}
	for _, m := range newest.Members {
		byID[m.Node] = m
	}
	for id, r := range e.records {
		if !e.isSameCluster(r) {
			continue
		}
		reported, old := r.member, byID[id]
		reported = set.Overridden(reported)
		reported.State, reported.Group = ring.MemberUp, old.Group
		if old.State == ring.MemberDraining {
			reported.State = ring.MemberDraining
		}
		byID[id] = reported
	}
	out := make([]ring.Member, 0, len(byID))
	for _, m := range byID {
		if e.records[m.Node] == nil && m.State != ring.MemberDraining {
			m.State = ring.MemberDown
		}
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b ring.Member) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// mergePartitions finds the newest configuration of each partition.
func (e *Evidence) mergePartitions(newest *ring.Table, f *Result) {
	count := int(f.Table.Settings.Partitions)
	found, epochs := make([]ring.Partition, count), make([]ring.Epoch, count)
	take := func(who string, p *ring.Partition) {
		if int(p.ID) >= count {
			f.conflicts = append(f.conflicts, fmt.Sprintf("%s knows of partition %d, the cluster has %d", who, p.ID, count))
			return
		}
		epochs[p.ID] = max(epochs[p.ID], p.Epoch)
		f.RestoreCount = max(f.RestoreCount, p.Epoch.Restores())
		switch old := &found[p.ID]; {
		case p.Primary.IsZero() || p.Epoch < old.Epoch:
		case p.Epoch > old.Epoch:
			found[p.ID] = p.Clone()
		case !sameMembers(old, p):
			f.conflicts = append(f.conflicts, fmt.Sprintf("epoch %s of partition %d stands for two configurations, one of them by %s: coordinators that "+
				"had been set back made a second decision", p.Epoch, p.ID, who))
		}
	}
	for _, t := range []*ring.Table{e.BaseTable, newest} {
		for i := range t.Partitions {
			take("the partition map", &t.Partitions[i])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(e.records)) {
		if r := e.records[id]; e.isSameCluster(r) {
			for i := range r.configurations {
				take("node "+string(id), &r.configurations[i])
			}
		}
	}
	e.setPartitionsIfKnown(found, epochs, f)
}

// setPartitionsIfKnown checks that all partitions are known, or none. If none is known, the cluster has not formed.
func (e *Evidence) setPartitionsIfKnown(found []ring.Partition, epochs []ring.Epoch, f *Result) {
	var unknown, behind []string
	for i := range found {
		switch {
		case found[i].Epoch == 0 && epochs[i] == 0:
			unknown = append(unknown, fmt.Sprint(i))
		case found[i].Epoch < epochs[i]:
			behind = append(behind, fmt.Sprint(i))
		}
		found[i].ID, found[i].Released = ring.PartitionID(i), false
	}
	if len(behind) > 0 {
		f.conflicts = append(f.conflicts, "the newest configuration is known by its epoch alone of partitions "+abbreviateList(behind))
	}
	switch {
	case len(unknown) == len(found):
		return
	case len(unknown) > 0:
		f.conflicts = append(f.conflicts, "no node knows partitions "+abbreviateList(unknown))
	}
	f.Table.Partitions = found
}

// findMissingNodes lists the nodes whose records are missing. It needs the records of all known members, of all nodes that gossip
// sees, and of all nodes that the newest configurations name. It does not wait for a lost disk if its node is known to
// have another one.
//
// Joiners count too, because the next configuration may have added one to the in-sync set. The primary that requested
// the addition knew the current configuration, but may not know the next one.
//
// This finds the in-sync replicas of every later configuration. Suppose that c is the newest configuration that the
// asked nodes know. They include all replicas of c, and the in-sync replicas of c+1 are among these. A replica that c+2
// adds was a joiner of c+1, and the primary of c+1 knew that. So c would not be the newest.
func (e *Evidence) findMissingNodes(newest *ring.Table, f *Result) {
	needed := map[ring.NodeID]string{}
	for i := range newest.Members {
		needed[newest.Members[i].Node] = ""
	}
	for _, id := range e.Alive {
		needed[id] = ""
	}
	at := map[ring.NodeID][]string{} // partitions by node, for nodes without records
	for i := range f.Table.Partitions {
		p := &f.Table.Partitions[i]
		for _, r := range slices.Concat(p.InSync, p.Joining) {
			if m := newest.Member(r.Node); m != nil && m.Store != r.Store {
				continue
			}
			have := e.records[r.Node]
			switch {
			case have == nil:
				needed[r.Node] = ""
			case have.member.Store != r.Store:
				needed[r.Node] = fmt.Sprintf(" (it runs with another data directory than store %x)", uint64(r.Store))
			default:
				continue
			}
			at[r.Node] = append(at[r.Node], fmt.Sprint(i))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		if e.records[id] != nil && needed[id] == "" {
			continue
		}
		if len(at[id]) > 0 {
			f.LossWarnings = append(f.LossWarnings, fmt.Sprintf("%s may know newer configurations of partitions %s", id, abbreviateList(at[id])))
		}
		if !e.AcceptedMissing[id] {
			f.missingNodes, f.AwaitedNodes = append(f.missingNodes, string(id)+needed[id]), append(f.AwaitedNodes, id)
		}
	}
}

func sameMembers(a, b *ring.Partition) bool {
	return a.Primary == b.Primary && slices.Equal(a.InSync, b.InSync) && slices.Equal(a.Joining, b.Joining)
}

func abbreviateList(list []string) string {
	if len(list) <= maxListedItems {
		return strings.Join(list, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(list[:maxListedItems], ", "), len(list)-maxListedItems)
}
