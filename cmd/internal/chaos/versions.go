package chaos

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/bench/faults"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

var _ faults.Versions = (*Cluster)(nil)

// raiseVersionsTimeout limits each call of a raise. A raised partition serves again when it has its copies, which
// takes long on a busy machine.
const raiseVersionsTimeout = 2 * time.Minute

// RaiseVersions implements faults.Versions.
func (c *Cluster) RaiseVersions(ctx context.Context, chosen func(partition uint32) bool) (raised int, err error) {
	cluster, err := c.rest.Cluster(ctx)
	if err != nil {
		return 0, err
	}
	before, err := c.backups.Positions(ctx, false)
	if err != nil {
		return 0, err
	}
	floors := map[uint32]uint64{}
	partitions := slices.DeleteFunc(before.GetPartitions(), func(p *kringv1.BackupPosition) bool { return !chosen(p.GetPartition()) })
	for _, p := range partitions {
		floors[p.GetPartition()] = p.GetSeqFloor()
	}
	if err := c.backups.RaiseVersions(ctx, &kringv1.RaiseVersionsRequest{ClusterId: cluster.ClusterID, Partitions: partitions}); err != nil {
		return 0, err
	}
	// The coordinators skip partitions that have changed since. Primaries learn of the others in a moment.
	for end := time.Now().Add(RequestTimeout); raised == 0 && time.Now().Before(end); {
		after, err := c.backups.Positions(ctx, false)
		if err != nil {
			return 0, err
		}
		for _, p := range after.GetPartitions() {
			if floor, asked := floors[p.GetPartition()]; asked && p.GetSeqFloor() > floor {
				raised++
			}
		}
	}
	return raised, nil
}
