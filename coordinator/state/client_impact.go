package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// recordImpact stores what clients saw of some operations. Version stays, because no plan depends on these figures.
func (o *operations) recordImpact(c *kringv1.RecordImpactCommand) {
	o.List = slices.Clone(o.List) // snapshots and readers share the old list
	for _, entry := range c.GetEntries() {
		if at, found := o.find(entry.GetOperationId()); found {
			next := proto.CloneOf(o.List[at])
			next.Clients = entry.GetClients()
			o.List[at] = next
		}
	}
}
