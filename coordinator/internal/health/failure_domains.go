package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// Exposure is a machine or a zone whose failure would stop partitions.
type Exposure struct {
	Kind, Name string // Kind is "machine" or "zone"
	Partitions int
}

// addSharedFailureDomains adds a concern for each machine and zone whose failure would stop partitions, because it holds several of
// their copies.
func (l *concernList) addSharedFailureDomains(t *ring.Table) {
	kinds := map[string]concern.Kind{"machine": concern.SharedMachine, "zone": concern.SharedZone}
	for _, e := range Exposures(t, 2) {
		l.add(e.Kind+" "+e.Name, concern.New(kinds[e.Kind], "spread the nodes over more "+e.Kind+"s; the copies then move automatically",
			"holds too many copies: its failure would stop %d of %d partitions", e.Partitions, len(t.Partitions)))
	}
}

// Exposures returns the worst machines, and then the worst zones. A partition counts for one of them only if it has at least
// minCopies copies there.
func Exposures(t *ring.Table, minCopies int) []Exposure {
	t = machine.Resolve(t)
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
	return append(domainExposures(t, minCopies, "machine", machines), domainExposures(t, minCopies, "zone", zones)...)
}

// domainExposures is Exposures for one kind of failure domain. domains has the domain of each node that names one.
func domainExposures(t *ring.Table, minCopies int, kind string, domains map[ring.NodeID]string) (out []Exposure) {
	if len(domains) < 2 {
		return nil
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
			if rest[0] != "" && copies >= minCopies && len(inSync)-copies < int(t.Settings.MinInSync) {
				exposed[rest[0]]++
			}
			rest = rest[copies:]
		}
	}
	names := slices.SortedFunc(maps.Keys(exposed), func(a, b string) int { return cmp.Or(cmp.Compare(exposed[b], exposed[a]), cmp.Compare(a, b)) })
	for _, name := range names[:min(len(names), maxReportedConcerns)] {
		out = append(out, Exposure{kind, name, exposed[name]})
	}
	return out
}
