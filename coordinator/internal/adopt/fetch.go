package adopt

import (
	"fmt"
	"maps"

	"github.com/kringdb/kring/ring"
)

// FetchFunc requests the records of the nodes at the addresses, with their partition maps if table is set. It returns the
// records of the nodes that answered, by address.
type FetchFunc func(addresses map[string]bool, table bool) map[string]*Records

// FetchRecords requests records from the seeds, from the members of the base, and from the members of every newer partition
// map that it finds.
func (e *Evidence) FetchRecords(fetch FetchFunc, seeds map[string]bool) error {
	e.records = map[ring.NodeID]*Records{}
	asked := map[string]bool{}
	next := maps.Clone(seeds)
	for i := range e.BaseTable.Members {
		next[e.BaseTable.Members[i].Address] = true
	}
	for len(next) > 0 {
		answers := fetch(next, false)
		maps.Copy(asked, next)
		next = map[string]bool{}
		for address, r := range answers {
			if e.RetiredStores[r.member.Store] {
				continue // the cluster no longer uses this disk
			}
			if old := e.records[r.member.Node]; old != nil && old.member.Store != r.member.Store {
				return fmt.Errorf("two processes answer as node %s, one of them at %s: stop one of them", r.member.Node, address)
			}
			e.records[r.member.Node] = r
		}
		if err := e.fetchTable(fetch, answers); err != nil {
			return err
		}
		for _, m := range e.newestTable().Members {
			if r := e.records[m.Node]; r == nil && !asked[m.Address] {
				next[m.Address] = true
			}
		}
	}
	return nil
}

// fetchTable fetches the newest partition map that a node reports, if it is newer than the known ones. One map is
// enough, because each contains all earlier decisions.
func (e *Evidence) fetchTable(fetch FetchFunc, answers map[string]*Records) error {
	newest := ""
	for address, r := range answers {
		if e.isSameCluster(r) && r.tableVersion > e.newestTable().Version && (newest == "" || r.tableVersion > answers[newest].tableVersion) {
			newest = address
		}
	}
	if newest == "" {
		return nil
	}
	r := fetch(map[string]bool{newest: true}, true)[newest]
	if r == nil || r.table == nil {
		return fmt.Errorf("the node at %s reported a partition map but did not send it: try again", newest)
	}
	e.records[r.member.Node] = r
	return nil
}

// AssumeSettings uses the operator's settings for nodes that do not know the settings of their cluster.
func (e *Evidence) AssumeSettings(s ring.Settings) {
	for _, r := range e.records {
		if r.settings.Partitions == 0 && r.clusterID != "" && s.Partitions > 0 {
			r.settings, r.settingsAssumed = s, true
			r.settings.ClusterID = r.clusterID
		}
	}
}
