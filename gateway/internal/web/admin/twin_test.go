package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/internal/core"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// twin is a core.Backend that simulates the state of a cluster. It has keys only for counts.
type twin struct {
	core.KV
	mu      sync.Mutex
	keys    []string
	table   *ring.Table
	newer   []ring.Partition                                  // newer configurations from nodes
	cluster *kringv1.GetClusterResponse                       // nil: no coordinator answers
	silent  ring.NodeID                                       // a node that does not count its copies
	left    map[ring.NodeID]*kringv1.CountCopiesResponse_Copy // what each node reports for every partition, if not nil
	recover *kringv1.RecoverPartitionsRequest                 // the last request
}

func newTwin() *twin {
	n := func(id ring.NodeID) ring.Replica { return ring.Replica{Node: id, Store: ring.StoreID(len(id)) << 60} }
	members := []ring.Member{
		{Node: "n1", Store: n("n1").Store, Boot: 1, Address: "127.0.0.1:7101", Weight: 100, State: ring.MemberUp},
		{Node: "n2", Store: n("n2").Store, Boot: 1, Address: "127.0.0.1:7102", Zone: "east", Weight: 100, State: ring.MemberUp},
		{Node: "n3", Store: n("n3").Store, Boot: 2, Address: "127.0.0.1:7103", Weight: 100, State: ring.MemberUp},
	}
	t := &ring.Table{
		Version: 42, Settings: ring.Settings{ClusterID: "k-test", Partitions: 4, Replicas: 3, MinInSync: 2}, Members: members,
	}
	in := []ring.Replica{n("n1"), n("n2"), n("n3")}
	for i := range 4 {
		t.Partitions = append(t.Partitions, ring.Partition{
			ID: ring.PartitionID(i), Epoch: ring.NewEpoch(0, uint64(i+1)), Primary: in[i%3], InSync: in,
		})
	}
	return &twin{table: t, cluster: twinCluster()}
}

func twinCluster() *kringv1.GetClusterResponse {
	node := func(id, address, zone string, boot uint64) *kringv1.NodeInfo {
		return &kringv1.NodeInfo{
			Member: &kringv1.Member{
				NodeId: id, StoreId: 2 << 60, BootCount: boot, Address: address, Zone: zone, Weight: 100,
				State: kringv1.MemberState_MEMBER_STATE_UP,
			},
			Load: &kringv1.Load{ReadsPerSecond: 10}, LastHeartbeatMillisAgo: 20, GossipAlive: true,
			Primaries: 1, Copies: 4, StateSinceUnixMillis: 1_700_000_000_000, TableVersion: 42,
		}
	}
	return &kringv1.GetClusterResponse{
		Settings:     &kringv1.Settings{ClusterId: "k-test", Partitions: 4, Replicas: 3, MinInSync: 2},
		TableVersion: 42, Formed: true, OutAfterMillis: 300_000,
		Coordinators: []*kringv1.CoordinatorInfo{{Id: "c1", Address: "127.0.0.1:7001", Leader: true, Alive: true, AppliedIndex: 42}},
		Nodes: []*kringv1.NodeInfo{
			node("n1", "127.0.0.1:7101", "", 1), node("n2", "127.0.0.1:7102", "east", 1), node("n3", "127.0.0.1:7103", "", 2),
		},
		Gateways: []*kringv1.GatewayInfo{{Id: "g1", HttpAddress: "127.0.0.1:8080", LastHeartbeatMillisAgo: 30}},
	}
}

// partition returns the partition of a key. It does not use the real hash, but a key always has the same partition.
func (t *twin) partition(key []byte) *ring.Partition {
	sum := 0
	for _, b := range key {
		sum += int(b)
	}
	return &t.table.Partitions[sum%len(t.table.Partitions)]
}

func (t *twin) CoordinatorsTable() *ring.Table {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.table
}

func (t *twin) setTable(table *ring.Table) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.table = table
}

func (t *twin) Locate(key []byte) client.Location {
	return client.Location{
		Partition: *t.partition(key), Preferred: "n2", Members: t.table.Members, TableVersion: t.table.Version,
	}
}

func (t *twin) Cluster(context.Context) (*kringv1.GetClusterResponse, error) {
	if t.cluster == nil {
		return nil, kverr.New(kverr.Unavailable, "no coordinator answers")
	}
	return t.cluster, nil
}

func (t *twin) Table() *ring.Table {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.newer) > 0 {
		return t.table.WithNewer(t.newer...)
	}
	return t.table
}

func (t *twin) CountCopies(context.Context, ...ring.PartitionID) []client.NodeCopies {
	t.mu.Lock()
	defer t.mu.Unlock()
	keys := make(map[ring.PartitionID]uint64)
	for _, key := range t.keys {
		keys[t.partition([]byte(key)).ID]++
	}
	var out []client.NodeCopies
	for _, m := range t.table.Members {
		if m.Node == t.silent {
			out = append(out, client.NodeCopies{Node: m.Node, Err: errors.New("connection refused")})
			continue
		}
		answer := client.NodeCopies{Node: m.Node}
		for i := range t.table.Partitions {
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
	for _, p := range t.cluster.GetProblems() {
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
