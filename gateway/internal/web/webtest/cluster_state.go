// Package webtest has the part of a fake backend that the tests of packages web and admin share.
package webtest

import (
	"context"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// ClusterState answers the calls that describe a cluster. A fake backend embeds it.
type ClusterState struct {
	core.Backend // nil: a simulated cluster adds the calls that its tests need

	Mu   sync.Mutex // guards Map, and the fields of the backend
	Map  *ring.Table
	Info *kringv1.GetClusterResponse // nil: no coordinator answers
}

// NewClusterState returns three healthy nodes with four partitions.
func NewClusterState() *ClusterState {
	n := func(id ring.NodeID) ring.Replica { return ring.Replica{Node: id, Store: ring.StoreID(len(id)) << 60} }
	members := []ring.Member{
		{Node: "n1", Store: n("n1").Store, Boot: 1, Address: "127.0.0.1:7101", Weight: 100, State: ring.MemberUp},
		{
			Node: "n2", Store: n("n2").Store, Boot: 1, Address: "127.0.0.1:7102", Weight: 100, State: ring.MemberUp,
			Zone: "east",
		},
		{Node: "n3", Store: n("n3").Store, Boot: 2, Address: "127.0.0.1:7103", Weight: 100, State: ring.MemberUp},
	}
	t := &ring.Table{
		Version: 42, Members: members,
		Settings: ring.Settings{ClusterID: "k-test", Partitions: 4, Replicas: 3, MinInSync: 2},
	}
	in := []ring.Replica{n("n1"), n("n2"), n("n3")}
	for i := range 4 {
		t.Partitions = append(t.Partitions, ring.Partition{
			ID: ring.PartitionID(i), Epoch: ring.NewEpoch(0, uint64(i+1)), Primary: in[i%3], InSync: in,
		})
	}
	return &ClusterState{Map: t, Info: HealthyInfo()}
}

// HealthyInfo returns the first value of ClusterState.Info.
func HealthyInfo() *kringv1.GetClusterResponse {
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
		Coordinators: []*kringv1.CoordinatorInfo{
			{Id: "c1", Address: "127.0.0.1:7001", Leader: true, Alive: true, AppliedIndex: 42},
		},
		Nodes: []*kringv1.NodeInfo{
			node("n1", "127.0.0.1:7101", "", 1), node("n2", "127.0.0.1:7102", "east", 1),
			node("n3", "127.0.0.1:7103", "", 2),
		},
		Gateways: []*kringv1.GatewayInfo{{Id: "g1", HttpAddress: "127.0.0.1:8080", LastHeartbeatMillisAgo: 30}},
	}
}

// PartitionOf returns the partition of a key. It does not use the real hash.
func (s *ClusterState) PartitionOf(key []byte) *ring.Partition {
	sum := 0
	for _, b := range key {
		sum += int(b)
	}
	return &s.Map.Partitions[sum%len(s.Map.Partitions)]
}

func (s *ClusterState) CoordinatorsTable() *ring.Table {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Map
}

func (s *ClusterState) SetTable(table *ring.Table) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Map = table
}

func (s *ClusterState) Locate(key []byte) client.Location {
	return client.Location{
		Partition: *s.PartitionOf(key), Preferred: "n2", Members: s.Map.Members, TableVersion: s.Map.Version,
	}
}

func (s *ClusterState) Cluster(context.Context) (*kringv1.GetClusterResponse, error) {
	if s.Info == nil {
		return nil, kverr.New(kverr.Unavailable, "no coordinator answers")
	}
	return s.Info, nil
}

// Detours returns none.
func (*ClusterState) Detours() []client.Detour { return nil }

// ErrNoBackups is the error of Backups.
var ErrNoBackups = kverr.New(kverr.Unavailable, "a simulated cluster serves no backups")

// Backups fails, because its result needs a real client.
func (*ClusterState) Backups() (client.Backups, error) { return client.Backups{}, ErrNoBackups }
