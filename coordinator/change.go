package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// The sources of changes, as metrics and logs name them.
const (
	sourcePrimary  = "primary"
	sourceFailover = "failover"
	sourcePlanner  = "planner"
	sourceOperator = "person"
)

// changePartition decides one compare-and-set that the partition's primary requests. It runs only on the leader.
func (c *Coordinator) changePartition(ctx context.Context, req *kringv1.ChangePartitionRequest) (*kringv1.ChangePartitionResponse, error) {
	resp, err := c.changePartitions(ctx, &kringv1.ChangePartitionsRequest{
		ClusterId: req.GetClusterId(), AskedBy: req.GetAskedBy(), Changes: []*kringv1.ChangePartitionsRequest_Change{{
			ExpectedEpoch: req.GetExpectedEpoch(), Desired: req.GetDesired(), Reason: req.GetReason(),
		}},
	})
	if err != nil {
		return nil, err
	}
	result := resp.GetResults()[0]
	if result.GetDecided() == nil {
		return nil, kverr.New(result.GetCode(), result.GetMessage())
	}
	return &kringv1.ChangePartitionResponse{Decided: result.GetDecided(), TableVersion: resp.GetTableVersion()}, nil
}

// changePartitions decides many changes in one log entry. It runs only on the leader. ring.Ask defines which changes a
// replica may request.
func (c *Coordinator) changePartitions(_ context.Context, req *kringv1.ChangePartitionsRequest) (*kringv1.ChangePartitionsResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	t := c.mapFeed.table()
	if err := checkChanges(t, req); err != nil {
		return nil, err
	}
	// Check the changes before anything is logged. Most refused changes come from a primary that does not know yet that
	// it was deposed.
	resp := &kringv1.ChangePartitionsResponse{TableVersion: t.Version}
	var passed []*kringv1.ChangePartitionCommand
	var places []int
	canWait := true
	for i, change := range req.GetChanges() {
		resp.Results = append(resp.Results, &kringv1.ChangePartitionsResponse_Result{})
		if err := checkChange(t, ringpb.ToReplica(req.GetAskedBy()), change); err != nil {
			resp.Results[i].Code, resp.Results[i].Message = kverr.As(err).Code, kverr.As(err).Message
			c.metrics.partitionChanges.WithLabelValues(sourcePrimary, codeLabel(err)).Inc()
			continue
		}
		places = append(places, i)
		desired := ringpb.ToPartition(change.GetDesired())
		c.heartbeats.recordInSyncAdditions(t.Partition(desired.ID), &desired)
		canWait = canWait && ring.CanWait(t.Partition(desired.ID), &desired, int(t.Settings.MinInSync))
		passed = append(passed, &kringv1.ChangePartitionCommand{
			ExpectedEpoch: change.GetExpectedEpoch(), Desired: change.GetDesired(), Reason: state.Cut(change.GetReason(), state.MaxReasonBytes),
			AskedBy: req.GetAskedBy(),
		})
	}
	if len(passed) == 0 {
		return resp, nil
	}
	var r state.Result
	var err error
	if canWait {
		r, err = c.proposeChangesBatched(passed)
	} else {
		r, err = c.proposeChanges(sourcePrimary, passed)
	}
	if err != nil {
		return nil, err
	}
	resp.TableVersion = r.Version
	for i, change := range r.Changes {
		result := resp.Results[places[i]]
		if change.Err != nil {
			result.Code, result.Message = kverr.As(change.Err).Code, kverr.As(change.Err).Message
			continue
		}
		result.Decided = ringpb.FromPartition(&change.Partition)
	}
	return resp, nil
}

// checkChanges checks the request as a whole. After an error none of its changes is decided.
func checkChanges(t *ring.Table, req *kringv1.ChangePartitionsRequest) error {
	switch {
	case !t.Formed():
		return kverr.Retry(kverr.Unavailable, leaderTickInterval, "the cluster has not formed yet")
	case req.GetClusterId() != t.Settings.ClusterID:
		return kverr.Newf(kverr.WrongCluster, "the change is for cluster %q, this is cluster %s", req.GetClusterId(), t.Settings.ClusterID)
	case len(req.GetChanges()) > ring.MaxPartitions:
		return kverr.Newf(kverr.BadRequest, "%d changes, at most %d at once", len(req.GetChanges()), ring.MaxPartitions)
	}
	seen := make(map[uint32]bool, len(req.GetChanges()))
	for _, change := range req.GetChanges() {
		id := change.GetDesired().GetId()
		switch {
		case change.GetDesired() == nil:
			return kverr.New(kverr.BadRequest, "a change without the desired configuration")
		case seen[id]:
			return kverr.Newf(kverr.BadRequest, "partition %d is named twice", id)
		}
		seen[id] = true
	}
	return nil
}

func checkChange(t *ring.Table, asker ring.Replica, change *kringv1.ChangePartitionsRequest_Change) error {
	if asker.IsZero() {
		return kverr.New(kverr.BadRequest, "the request does not say which replica asks")
	}
	if _, err := t.Ask(ring.Epoch(change.GetExpectedEpoch()), ringpb.ToPartition(change.GetDesired()), asker); err != nil {
		return state.ChangeError(err)
	}
	return nil
}

// proposeChanges proposes changes in one command. It counts and logs the results and returns them.
func (c *Coordinator) proposeChanges(by string, changes []*kringv1.ChangePartitionCommand) (state.Result, error) {
	r, err := c.propose("change_partitions", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangePartitions{
		ChangePartitions: &kringv1.ChangePartitionsCommand{Changes: changes},
	}})
	if err != nil {
		c.metrics.partitionChanges.WithLabelValues(by, codeLabel(err)).Add(float64(len(changes)))
		return r, err
	}
	refused := 0
	reasons := map[string]int{}
	for i, change := range r.Changes {
		c.metrics.partitionChanges.WithLabelValues(by, codeLabel(change.Err)).Inc()
		if change.Err != nil {
			refused++
			c.cfg.Logger.Debug("change refused", "by", by, "partition", changes[i].GetDesired().GetId(), "error", change.Err)
			continue
		}
		reasons[changes[i].GetReason()]++
	}
	if len(reasons) > 0 {
		c.cfg.Logger.Info("partitions changed", "by", by, "asked_by", changes[0].GetAskedBy().GetNodeId(), "why", formatReasonCounts(reasons),
			"refused", refused, "version", r.Version)
	}
	return r, nil
}

// formatReasonCounts returns "reason (count), …", sorted by reason.
func formatReasonCounts(reasons map[string]int) string {
	var out []string
	for _, reason := range slices.Sorted(maps.Keys(reasons)) {
		out = append(out, fmt.Sprintf("%s (%d)", reason, reasons[reason]))
	}
	return strings.Join(out, ", ")
}
