package web

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// postRecover asks the coordinators for overrides. Each override makes one copy the only copy of a partition, and is
// decided separately.
func (srv *Server) postRecover(x *exchange, r *http.Request) error {
	ctx, cancel, err := srv.recoverContext(r)
	if err != nil {
		return err
	}
	defer cancel()
	body, release, err := srv.readBody(x, r)
	defer release()
	if err != nil {
		return err
	}
	items, err := parseOverrides(body)
	if err != nil {
		return err
	}
	v, err := srv.override(ctx, items)
	if err != nil {
		return err
	}
	return x.sendJSON(v)
}

// override requests all overrides except those whose chosen node does not answer. It first counts the copies again,
// because the operator's listing may be old or missing. New versions begin above the highest sequence number that it
// finds.
func (srv *Server) override(ctx context.Context, items []*kringv1.RecoverPartitionsRequest_Item) (*api.Overridden, error) {
	table := srv.core.Client.CoordinatorsTable()
	if table == nil || !table.Formed() {
		return nil, srv.core.Client.NoTable()
	}
	refused, err := srv.countFor(ctx, items)
	if err != nil {
		return nil, err
	}
	v := &api.Overridden{Partitions: make([]api.OverriddenPartition, len(items))}
	request := &kringv1.RecoverPartitionsRequest{ClusterId: table.Settings.ClusterID}
	var places []int
	for i, item := range items {
		v.Partitions[i] = api.OverriddenPartition{Partition: item.GetPartition(), Error: refused[i]}
		if refused[i] == "" {
			places, request.Items = append(places, i), append(request.Items, item)
		}
	}
	if len(places) == 0 {
		return v, nil
	}
	response, err := srv.core.Client.RecoverPartitions(ctx, request)
	if err != nil {
		return nil, err
	}
	for i, result := range response.GetResults() {
		p := &v.Partitions[places[i]]
		p.Error = result.GetMessage()
		if result.GetDecided() != nil {
			decided := ringpb.ToPartition(result.GetDecided())
			shown := view.Partition(&decided)
			p.Decided, p.VersionsAbove, p.Error = &shown, decided.SeqFloor, ""
		}
	}
	return v, nil
}

// countFor sets HighestKnownSeq of each item to the highest sequence number that any node reports. refused says why an
// item cannot be requested, and is "" for the others.
func (srv *Server) countFor(ctx context.Context, items []*kringv1.RecoverPartitionsRequest_Item) (refused []string, err error) {
	ids := make([]ring.PartitionID, len(items))
	for i, item := range items {
		ids[i] = ring.PartitionID(item.GetPartition())
	}
	answers, err := srv.count(ctx, ids)
	if err != nil {
		return nil, err
	}
	highest := make(map[uint32]uint64)
	silent := make(map[string]string)
	for _, answer := range answers {
		if answer.Err != nil {
			silent[string(answer.Node)] = ": " + answer.Err.Error()
			continue
		}
		for _, c := range answer.Copies {
			highest[c.GetPartition()] = max(highest[c.GetPartition()], c.GetLast())
		}
	}
	refused = make([]string, len(items))
	for i, item := range items {
		node := item.GetChosen().GetNodeId()
		if why, ok := silent[node]; ok {
			refused[i] = "node " + node + " does not say what it has" + why
		}
		item.HighestKnownSeq = highest[item.GetPartition()]
	}
	return refused, nil
}

func parseOverrides(body []byte) ([]*kringv1.RecoverPartitionsRequest_Item, error) {
	var in api.Overrides
	if err := decodeJSON(body, &in, exampleRecover); err != nil {
		return nil, err
	}
	if len(in.Partitions) == 0 {
		return nil, kverr.Newf(kverr.BadRequest, "the body names no partition: send JSON such as %s", exampleRecover)
	}
	var out []*kringv1.RecoverPartitionsRequest_Item
	for _, p := range in.Partitions {
		epoch, err := parseEpoch(p.Epoch)
		if err != nil {
			return nil, kverr.Newf(kverr.BadRequest, "partition %d: epoch %q: copy it from the listing", p.Partition, p.Epoch)
		}
		store, err := strconv.ParseUint(p.Store, 16, 64)
		if err != nil || p.Node == "" {
			return nil, kverr.Newf(kverr.BadRequest, "partition %d: node %q, store %q: copy them from the listing", p.Partition, p.Node, p.Store)
		}
		out = append(out, &kringv1.RecoverPartitionsRequest_Item{
			Partition: p.Partition, ExpectedEpoch: uint64(epoch),
			Chosen: ringpb.FromReplica(ring.Replica{Node: ring.NodeID(p.Node), Store: ring.StoreID(store)}),
		})
	}
	return out, nil
}

// parseEpoch is the inverse of Epoch.String.
func parseEpoch(text string) (ring.Epoch, error) {
	restores := uint64(0)
	if before, after, found := strings.Cut(text, "."); found {
		var err error
		if restores, err = strconv.ParseUint(before, 10, 16); err != nil {
			return 0, err
		}
		text = after
	}
	number, err := strconv.ParseUint(text, 10, 48)
	return ring.NewEpoch(uint16(restores), number), err
}
