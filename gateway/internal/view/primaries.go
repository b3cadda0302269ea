package view

import (
	"slices"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// Primaries compares the primaries of t with its preferred zones.
func Primaries(t *ring.Table) api.Primaries {
	zones := t.Settings.PrimaryZones
	v := api.Primaries{Zones: append([]string{}, zones.All()...)}
	inFirst := func(r ring.Replica) bool { return t.Holds(r) && zones.Index(t.Member(r.Node).Zone) == 0 }
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if inFirst(p.Primary) || !t.Holds(p.Primary) || zones == "" {
			continue
		}
		v.Outside++
		if !slices.ContainsFunc(slices.Concat(p.InSync, p.Joining), inFirst) {
			v.WithoutCopy++
		}
		primary := t.Member(p.Primary.Node)
		if slices.ContainsFunc(p.InSync, func(r ring.Replica) bool {
			m := t.Member(r.Node)
			return t.Holds(r) && m.Standing() <= primary.Standing() && zones.Index(m.Zone) < zones.Index(primary.Zone)
		}) {
			v.Moving++
		}
	}
	return v
}
