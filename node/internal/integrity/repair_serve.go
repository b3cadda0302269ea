package integrity

import (
	"context"
	"errors"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

var errOtherVersion = kverr.New(kverr.NotFound, "it has another version of the key")

// validatePeerCall returns a gRPC error unless a call is meant for this store, and names a partition of the cluster.
func (c *Checker) validatePeerCall(ctx context.Context, cluster string, called *kringv1.Replica, partition uint32) error {
	n := c.node
	switch {
	case cluster != n.ClusterID() || ringpb.ToReplica(called) != n.Self():
		return kverr.ToGRPC(kverr.Newf(kverr.WrongStore, "this is %v of cluster %s", n.Self(), n.ClusterID()))
	case partition >= n.PartitionCount():
		return kverr.ToGRPC(kverr.Newf(kverr.BadRequest, "partition %d of %d", partition, n.PartitionCount()))
	}
	return c.node.CheckCluster(ctx)
}

// GetValue returns one version of a value for another node's repair. A version has the same bytes on every copy that has
// applied it, so this copy need not be in sync.
func (c *Checker) GetValue(ctx context.Context, req *kringv1.GetValueRequest) (*kringv1.GetValueResponse, error) {
	if err := c.validatePeerCall(ctx, req.GetClusterId(), req.GetReplica(), req.GetPartition()); err != nil {
		return nil, err
	}
	disk, id := c.node.Store, ring.PartitionID(req.GetPartition())
	v, _, found, err := disk.Head(id, req.GetKey())
	if err == nil && found && v.Version == req.GetVersion() {
		v, found, err = disk.Get(id, req.GetKey())
	}
	switch {
	case errors.Is(err, repair.ErrValueDamaged):
		return nil, kverr.ToGRPC(kverr.New(kverr.Corrupt, "its copy of the value is damaged, too"))
	case err != nil:
		return nil, kverr.ToGRPC(kverr.New(kverr.Unavailable, err.Error()))
	case !found || v.Version != req.GetVersion():
		return nil, kverr.ToGRPC(errOtherVersion)
	}
	return &kringv1.GetValueResponse{Value: v.Value}, nil
}

// ReadRange returns records of an in-sync copy for another node's repair.
func (c *Checker) ReadRange(ctx context.Context, req *kringv1.ReadRangeRequest) (*kringv1.ReadRangeResponse, error) {
	if err := c.validatePeerCall(ctx, req.GetClusterId(), req.GetReplica(), req.GetPartition()); err != nil {
		return nil, err
	}
	resp, err := c.readRange(ctx, req)
	return resp, kverr.ToGRPC(err)
}

func (c *Checker) readRange(ctx context.Context, req *kringv1.ReadRangeRequest) (*kringv1.ReadRangeResponse, error) {
	id, disk := ring.PartitionID(req.GetPartition()), c.repairer.disk
	stale := kverr.Newf(kverr.StaleEpoch, "it has no in-sync copy of partition %d", id)
	if !c.inSync(id) {
		return nil, stale
	}
	if err := c.acquireServingSlot(ctx, id, req.GetLeastApplied()); err != nil {
		return nil, err
	}
	defer func() { <-c.servingSlots }()
	page, err := disk.ReadRange(repair.Range{Partition: id, From: req.GetFrom(), To: req.GetTo()})
	switch {
	case errors.Is(err, store.ErrMalformed):
		return nil, kverr.New(kverr.BadRequest, err.Error())
	case err != nil:
		return nil, kverr.New(kverr.Unavailable, err.Error())
	case page.Applied < req.GetLeastApplied() || !c.inSync(id): // the copy was dropped meanwhile
		return nil, stale
	}
	resp := &kringv1.ReadRangeResponse{Applied: page.Applied, Next: page.Next}
	for _, item := range page.Items {
		resp.Items = append(resp.Items, &kringv1.SnapshotItem{Key: item.Key, Value: item.Value})
	}
	return resp, nil
}
