package admin

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/internal/web/webtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// twin is a core.Backend that simulates the state of a cluster. It has keys only for counts.
type twin struct {
	*webtest.ClusterState
	keys    []string
	newer   []ring.Partition                                  // newer configurations from nodes
	silent  ring.NodeID                                       // a node that does not count its copies
	left    map[ring.NodeID]*kringv1.CountCopiesResponse_Copy // what each node reports for every partition, if not nil
	recover *kringv1.RecoverPartitionsRequest                 // the last request
}

func newTwin() *twin { return &twin{ClusterState: webtest.NewClusterState()} }

func (t *twin) Table() *ring.Table {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	if len(t.newer) > 0 {
		return t.Map.WithNewer(t.newer...)
	}
	return t.Map
}

func (t *twin) CountCopies(context.Context, ...ring.PartitionID) []client.NodeCopies {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	keys := make(map[ring.PartitionID]uint64)
	for _, key := range t.keys {
		keys[t.PartitionOf([]byte(key)).ID]++
	}
	var out []client.NodeCopies
	for _, m := range t.Map.Members {
		if m.Node == t.silent {
			out = append(out, client.NodeCopies{Node: m.Node, Err: errors.New("connection refused")})
			continue
		}
		answer := client.NodeCopies{Node: m.Node}
		for i := range t.Map.Partitions {
			if t.left != nil {
				c := proto.CloneOf(t.left[m.Node])
				c.Partition = uint32(i)
				answer.Copies = append(answer.Copies, c)
				continue
			}
			n := keys[ring.PartitionID(i)]
			answer.Copies = append(answer.Copies, &kringv1.CountCopiesResponse_Copy{
				Partition: uint32(i), Keys: n, Applied: n, Digest: n * 77, Last: n, LastEpoch: 1, StoreId: uint64(m.Store),
			})
		}
		out = append(out, answer)
	}
	return out
}

// RecoverPartitions overrides only offline partitions.
func (t *twin) RecoverPartitions(
	_ context.Context, req *kringv1.RecoverPartitionsRequest,
) (*kringv1.RecoverPartitionsResponse, error) {
	t.recover = req
	offline := make(map[uint32]bool)
	for _, p := range t.Info.GetProblems() {
		offline[p.GetPartition()] = p.GetKind() == kringv1.PartitionProblem_KIND_OFFLINE
	}
	resp := &kringv1.RecoverPartitionsResponse{TableVersion: 43}
	for _, item := range req.GetItems() {
		result := &kringv1.RecoverPartitionsResponse_Result{
			Code: kverr.Conflict, Message: fmt.Sprintf("partition %d: an in-sync copy is not lost: n2/2000000000000000", item.GetPartition()),
		}
		if offline[item.GetPartition()] {
			result = &kringv1.RecoverPartitionsResponse_Result{Decided: &kringv1.Partition{
				Id: item.GetPartition(), Epoch: item.GetExpectedEpoch() + 1, Primary: item.GetChosen(),
				InSync: []*kringv1.Replica{item.GetChosen()}, SeqFloor: item.GetHighestKnownSeq() + ring.OverrideGap,
			}}
		}
		resp.Results = append(resp.Results, result)
	}
	return resp, nil
}

func (t *twin) Stats() client.Stats { return client.Stats{} }
