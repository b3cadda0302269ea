package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// addShared adds a concern for each machine and zone whose failure would stop partitions, because it holds several of
// their copies.
func (l *list) addShared(t *ring.Table) {
	zones, machines := map[ring.NodeID]string{}, map[ring.NodeID]string{}
	for i := range t.Members {
		m := &t.Members[i]
		zone, machine := ring.SplitZone(m.Zone)
		if zone != "" {
			zones[m.Node] = zone
		}
		if machine != "" {
			machines[m.Node] = machine
		}
	}
	l.addDomains(t, concern.SharedMachine, "machine", machines)
	l.addDomains(t, concern.SharedZone, "zone", zones)
}

// addDomains is addShared for one kind of failure domain. domains has the domain of each node that names one.
func (l *list) addDomains(t *ring.Table, kind concern.Kind, what string, domains map[ring.NodeID]string) {
	if len(domains) < 2 {
		return
	}
	exposed := map[string]int{} // partitions, by domain
	var holders []string
	for i := range t.Partitions {
		inSync := t.Partitions[i].InSync
		holders = holders[:0]
		for _, r := range inSync {
			holders = append(holders, domains[r.Node])
		}
		slices.Sort(holders)
		for rest := holders; len(rest) > 0; {
			copies := 1
			for copies < len(rest) && rest[copies] == rest[0] {
				copies++
			}
			if rest[0] != "" && copies > 1 && len(inSync)-copies < int(t.Settings.MinInSync) {
				exposed[rest[0]]++
			}
			rest = rest[copies:]
		}
	}
	names := slices.SortedFunc(maps.Keys(exposed), func(a, b string) int { return cmp.Or(cmp.Compare(exposed[b], exposed[a]), cmp.Compare(a, b)) })
	for _, name := range names[:min(len(names), maxReported)] {
		l.add(what+" "+name, concern.New(kind, "spread the nodes over more "+what+"s; the copies then move automatically",
			"holds too many copies: its failure would stop %d of %d partitions", exposed[name], len(t.Partitions)))
	}
}
