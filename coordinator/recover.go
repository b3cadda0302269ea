package coordinator

import (
	"context"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// recoverPartitions decides the overrides of an operator in one log entry. It runs only on the leader. The leader
// evaluates the copies by what it sees itself. A new leader has not listened for long, so it treats no node as lost
// and refuses.
func (c *Coordinator) recoverPartitions(_ context.Context, req *kringv1.RecoverPartitionsRequest) (*kringv1.RecoverPartitionsResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	t := c.mapFeed.table()
	if err := checkRecoverRequest(t, req); err != nil {
		return nil, err
	}
	v := c.heartbeats.healthView(t, c.gossipLiveness(), time.Now())
	if v == nil {
		return nil, kverr.Retry(kverr.NotLeader, leaderTickInterval, "this coordinator has just lost the leadership: ask again")
	}
	resp := &kringv1.RecoverPartitionsResponse{TableVersion: t.Version}
	cmd := &kringv1.RecoverPartitionsCommand{}
	var places []int
	for i, item := range req.GetItems() {
		resp.Results = append(resp.Results, &kringv1.RecoverPartitionsResponse_Result{})
		if err := plan.MayOverride(t, v, item); err != nil {
			resp.Results[i].Code, resp.Results[i].Message = kverr.As(err).Code, kverr.As(err).Message
			c.metrics.partitionChanges.WithLabelValues(sourceOperator, codeLabel(err)).Inc()
			continue
		}
		places = append(places, i)
		cmd.Items = append(cmd.Items, &kringv1.RecoverPartitionsCommand_Item{
			Partition: item.GetPartition(), ExpectedEpoch: item.GetExpectedEpoch(), Chosen: item.GetChosen(),
			HighestKnownSeq: role.NextLossySeq(t.Partitions[item.GetPartition()].SeqFloor, item.GetHighestKnownSeq()),
		})
	}
	if len(places) == 0 {
		return resp, nil
	}
	r, err := c.propose("recover_partitions", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RecoverPartitions{
		RecoverPartitions: cmd,
	}})
	if err != nil {
		c.metrics.partitionChanges.WithLabelValues(sourceOperator, codeLabel(err)).Add(float64(len(places)))
		return nil, err
	}
	resp.TableVersion = r.Version
	for i, change := range r.Changes {
		c.metrics.partitionChanges.WithLabelValues(sourceOperator, codeLabel(change.Err)).Inc()
		result := resp.Results[places[i]]
		if change.Err != nil {
			result.Code, result.Message = kverr.As(change.Err).Code, kverr.As(change.Err).Message
			continue
		}
		result.Decided = ringpb.FromPartition(&change.Partition)
		c.cfg.Logger.Warn("an operator dropped the in-sync copies of a partition: acknowledged writes that are not in the chosen copy "+
			"are lost", "partition", change.Partition.ID, "chosen", change.Partition.Primary, "given_up",
			state.NodesOf(t.Partitions[change.Partition.ID].InSync), "epoch", change.Partition.Epoch, "seqs_above", change.Partition.SeqFloor)
	}
	return resp, nil
}

// checkRecoverRequest checks the request as a whole. After an error none of its items is decided.
func checkRecoverRequest(t *ring.Table, req *kringv1.RecoverPartitionsRequest) error {
	switch {
	case !t.Formed():
		return kverr.Retry(kverr.Unavailable, leaderTickInterval, "the cluster has not formed yet")
	case req.GetClusterId() != t.Settings.ClusterID:
		return kverr.Newf(kverr.WrongCluster, "the request is for cluster %q, this is cluster %s", req.GetClusterId(), t.Settings.ClusterID)
	case len(req.GetItems()) > ring.MaxPartitions:
		return kverr.Newf(kverr.BadRequest, "%d partitions, at most %d at once", len(req.GetItems()), ring.MaxPartitions)
	}
	seen := make(map[uint32]bool, len(req.GetItems()))
	for _, item := range req.GetItems() {
		if seen[item.GetPartition()] {
			return kverr.Newf(kverr.BadRequest, "partition %d is named twice", item.GetPartition())
		}
		seen[item.GetPartition()] = true
	}
	return nil
}
