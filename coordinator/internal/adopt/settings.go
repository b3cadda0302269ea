package adopt

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/ring"
)

// mergeSettings returns the newest settings. A node that has restarted has no partition map, but its disk may have newer settings than
// every map. The fence and the level only move forward, and the revision dates the rest.
func (e *Evidence) mergeSettings(newest *ring.Table, f *Result) ring.Settings {
	found := newest.Settings
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(e.records)), func(id ring.NodeID) bool {
		return !e.isSameCluster(e.records[id]) || e.records[id].settings.Partitions == 0
	})
	for _, assumed := range []bool{false, true} { // what an operator assumes counts only if no member reports it
		for _, id := range ids {
			if r := e.records[id]; found.Partitions == 0 && r.settingsAssumed == assumed {
				found = r.settings
			}
		}
	}
	for _, id := range ids {
		r := e.records[id]
		if newest.Settings.Partitions == 0 && found.Partitions != r.settings.Partitions {
			f.conflicts = append(f.conflicts, fmt.Sprintf("node %s knows of %d partitions, another of %d", id, r.settings.Partitions, found.Partitions))
		}
		found = role.MergeNewerSettings(found, r.settings)
		found.Level = max(found.Level, r.settings.Level)
	}
	// Without a revision, the version of a partition map still dates its settings.
	versions := []ring.Settings{found}
	for _, id := range ids {
		if r := e.records[id]; !r.settingsAssumed && r.tableVersion == 0 && r.settings.Revision == found.Revision && role.WithRevisedSettings(found, r.settings) != found {
			versions = append(versions, r.settings)
		}
	}
	if len(versions) > 1 {
		found, f.SettingsWarning = safestSettings(versions)
	}
	return found
}

// safestSettings combines settings of unknown age, so that no key expires earlier and no partition has fewer copies than under any of them.
// It also returns what an operator must check.
func safestSettings(versions []ring.Settings) (s ring.Settings, doubt string) {
	s = versions[0]
	var prefixes, differing []string
	for _, v := range versions {
		s.Replicas, s.MinInSync, s.GroupSize = max(s.Replicas, v.Replicas), max(s.MinInSync, v.MinInSync), max(s.GroupSize, v.GroupSize)
		for r := range v.DefaultTTLs.All() {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	var rules []ring.DefaultTTL
	s.DefaultTTLs = ""
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(prefixes))) {
		var ttls []uint64
		for _, v := range versions {
			ttls = append(ttls, v.DefaultTTLs.MillisOf([]byte(prefix)))
		}
		if slices.Min(ttls) != slices.Max(ttls) {
			differing = append(differing, strconv.Quote(prefix))
		}
		rule := ring.DefaultTTL{Prefix: prefix}
		if slices.Min(ttls) > 0 {
			rule.Millis = slices.Max(ttls)
		}
		if rule.Millis == 0 && s.DefaultTTLs.MillisOf([]byte(prefix)) == 0 {
			continue
		}
		rules = append(rules, rule)
		var err error
		if s.DefaultTTLs, err = ring.NewDefaultTTLs(rules); err != nil { // too many, so no key expires by default
			differing = prefixes
			break
		}
	}
	doubt = fmt.Sprintf("%s: they keep %d copies, %d needed to write", role.UncertainSettingsText, s.Replicas, s.MinInSync)
	if len(differing) > 0 {
		doubt += ", and the longest default TTL or none for " + abbreviateList(differing)
	}
	return s, doubt
}
