package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"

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

// addUnnamedMachines adds a concern for each host whose failure would stop partitions, because placement takes its
// nodes for separate machines. They run on one kernel, and have different addresses and no --machine.
//
// A cluster that runs on one kernel and names no machine is a trial, whose nodes stand for separate machines.
func (l *concernList) addUnnamedMachines(in *Input) {
	t := in.State.Table
	byKernel, anyNamed := map[uint32][]int{}, false
	for i := range t.Members {
		_, named := ring.SplitZone(t.Members[i].Zone)
		if kernel := in.Nodes[t.Members[i].Node].Kernel; named == "" && kernel != 0 {
			byKernel[kernel] = append(byKernel[kernel], i)
		}
		anyNamed = anyNamed || named != ""
	}
	if len(byKernel) < 2 && !anyNamed {
		return
	}
	resolved := machine.Resolve(t).Members
	hosts, nodesOn := map[ring.NodeID]string{}, map[string][]string{} // a host has the name of its first node
	for _, members := range byKernel {
		first := &resolved[members[0]]
		_, known := ring.SplitZone(first.Zone)
		isElsewhere := func(i int) bool {
			_, other := ring.SplitZone(resolved[i].Zone)
			return other == "" || other != known
		}
		if !slices.ContainsFunc(members[1:], isElsewhere) {
			continue
		}
		for _, i := range members {
			hosts[resolved[i].Node] = string(first.Node)
			nodesOn[string(first.Node)] = append(nodesOn[string(first.Node)], string(resolved[i].Node))
		}
	}
	const remedy = "start these nodes with the same --machine, and spread the nodes over enough machines"
	for _, e := range domainExposures(t, 2, "machine", hosts) {
		l.add("machine of "+e.Name, concern.New(concern.SharedMachine, remedy,
			"holds too many copies: its failure would stop %d of %d partitions; it runs %s",
			e.Partitions, len(t.Partitions), strings.Join(nodesOn[e.Name], ", ")))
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
