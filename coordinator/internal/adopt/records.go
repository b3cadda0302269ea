package adopt

import (
	"fmt"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Records holds what one node knows about the decisions of the coordinators.
type Records struct {
	clusterID       string
	member          ring.Member
	configurations  []ring.Partition // the primary is unset if the node knows only the epoch
	settings        ring.Settings    // zero: unknown
	settingsAssumed bool             // an operator has given the settings
	tableVersion    uint64
	// tableVersionFloor: the node accepts only partition maps of higher versions, because restored coordinators have requested its
	// records. 0: any.
	tableVersionFloor uint64
	table             *ring.Table          // nil: not requested, or the node has none
	access            *kringv1.KnownAccess // nil: unknown
}

// DecodeRecords decodes the answer of a node. It returns an error if the answer has an invalid partition map.
func DecodeRecords(in *kringv1.GetRecordsResponse) (*Records, error) {
	r := &Records{
		clusterID: in.GetClusterId(), member: ringpb.ToMember(in.GetMember()), tableVersion: in.GetTableVersion(), tableVersionFloor: in.GetTablesAbove(),
		settings: ringpb.ToSettings(in.GetSettings()), access: in.GetAccess(),
	}
	for _, p := range in.GetConfigurations() {
		r.configurations = append(r.configurations, ringpb.ToPartition(p))
	}
	if in.GetTable() != nil {
		t, err := ringpb.ToTable(in.GetTable())
		if err == nil {
			err = t.Validate()
		}
		if err != nil {
			return nil, fmt.Errorf("table of node %s: %w", r.member.Node, err)
		}
		r.table = t
	}
	return r, nil
}
