package admin

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/ringpb"
)

// getRecover lists the offline partitions and the copies that are left. It changes nothing.
func (a *Admin) getRecover(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	v, _, err := a.listOfflinePartitions(ctx)
	if err != nil {
		return err
	}
	return x.SendJSON(v)
}

// listOfflinePartitions asks the coordinators which partitions are offline, and the nodes which copies of them they have.
func (a *Admin) listOfflinePartitions(ctx context.Context) (*api.Offline, *ring.Table, error) {
	response, err := a.core.Client.Cluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	table := a.core.Client.CoordinatorsTable()
	if table == nil || !table.Formed() {
		return nil, nil, a.core.Client.NoTableError()
	}
	v := &api.Offline{TableVersion: table.Version, Partitions: []api.OfflinePartition{}, Silent: []api.Silent{}}
	var ids []ring.PartitionID
	for _, problem := range response.GetProblems() {
		p := table.Partition(ring.PartitionID(problem.GetPartition()))
		if p == nil || problem.GetKind() != kringv1.PartitionProblem_KIND_OFFLINE {
			continue
		}
		ids = append(ids, p.ID)
		v.Partitions = append(v.Partitions, api.OfflinePartition{
			Partition: uint32(p.ID), Epoch: p.Epoch.String(), Since: time.UnixMilli(problem.GetSinceUnixMillis()).UTC(),
			InSync: view.Replicas(p.InSync), Copies: []api.LeftCopy{},
		})
	}
	if len(ids) == 0 {
		return v, table, nil
	}
	answers, err := a.countCopies(ctx, ids)
	if err != nil {
		return nil, nil, err
	}
	epochs := make([]map[string]ring.Epoch, len(v.Partitions)) // the epoch of the last entry, by node
	for i := range epochs {
		epochs[i] = map[string]ring.Epoch{}
	}
	for _, answer := range answers {
		if answer.Err != nil {
			v.Silent = append(v.Silent, api.Silent{Node: string(answer.Node), Error: answer.Err.Error()})
			continue
		}
		addCopies(v, epochs, answer)
	}
	for i := range v.Partitions {
		sortCopies(v.Partitions[i].Copies, epochs[i])
	}
	return v, table, nil
}

// addCopies adds the copies of one node. It leaves out copies without any entry.
func addCopies(v *api.Offline, epochs []map[string]ring.Epoch, answer client.NodeCopies) {
	for _, c := range answer.Copies {
		i := slices.IndexFunc(v.Partitions, func(p api.OfflinePartition) bool { return p.Partition == c.GetPartition() })
		if i < 0 || c.GetLast() == 0 {
			continue
		}
		left := api.LeftCopy{
			Node: string(answer.Node), Store: view.Hex64(c.GetStoreId()), Applied: c.GetApplied(), Last: c.GetLast(),
			LastEpoch: ring.Epoch(c.GetLastEpoch()).String(), Keys: c.GetKeys(),
		}
		if millis := c.GetNewestUnixMillis(); millis != 0 {
			newest := time.UnixMilli(int64(millis)).UTC()
			left.Newest = &newest
		}
		epochs[i][left.Node] = ring.Epoch(c.GetLastEpoch())
		v.Partitions[i].Copies = append(v.Partitions[i].Copies, left)
	}
}

// sortCopies puts the copy with the newest data first. It compares the epoch of the last entry, then the last entry,
// then the last applied entry.
func sortCopies(copies []api.LeftCopy, epochs map[string]ring.Epoch) {
	slices.SortStableFunc(copies, func(a, b api.LeftCopy) int {
		return cmp.Or(cmp.Compare(epochs[b.Node], epochs[a.Node]), cmp.Compare(b.Last, a.Last), cmp.Compare(b.Applied, a.Applied))
	})
}

// postRecover asks the coordinators for overrides. Each override makes one copy the only copy of a partition, and is
// decided separately.
func (a *Admin) postRecover(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	body, release, err := x.ReadBody()
	defer release()
	if err != nil {
		return err
	}
	items, err := parseOverrides(body)
	if err != nil {
		return err
	}
	v, err := a.recoverPartitions(ctx, items)
	if err != nil {
		return err
	}
	return x.SendJSON(v)
}

// recoverPartitions requests all overrides except those whose chosen node does not answer. It first counts the copies again,
// because the operator's listing may be old or missing. New versions begin above the highest sequence number that it
// finds.
func (a *Admin) recoverPartitions(ctx context.Context, items []*kringv1.RecoverPartitionsRequest_Item) (*api.Overridden, error) {
	table := a.core.Client.CoordinatorsTable()
	if table == nil || !table.Formed() {
		return nil, a.core.Client.NoTableError()
	}
	refused, err := a.fillHighestSeqs(ctx, items)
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
	response, err := a.core.Client.RecoverPartitions(ctx, request)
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

// fillHighestSeqs sets HighestKnownSeq of each item to the highest sequence number that any node reports. refused says why an
// item cannot be requested, and is "" for the others.
func (a *Admin) fillHighestSeqs(ctx context.Context, items []*kringv1.RecoverPartitionsRequest_Item) (refused []string, err error) {
	ids := make([]ring.PartitionID, len(items))
	for i, item := range items {
		ids[i] = ring.PartitionID(item.GetPartition())
	}
	answers, err := a.countCopies(ctx, ids)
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
	if err := exchange.DecodeJSON(body, &in, exampleRecover); err != nil {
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
