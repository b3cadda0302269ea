// Package ringpb converts the types of package ring to protobuf messages and back. It is a separate package, so that
// ring itself imports neither protobuf nor gRPC.
//
// This package is not part of Kring's public Go API: any release may change it.
package ringpb

import (
	"fmt"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// FromReplica encodes r; the zero Replica is nil.
func FromReplica(r ring.Replica) *kringv1.Replica {
	if r.IsZero() {
		return nil
	}
	return &kringv1.Replica{NodeId: string(r.Node), StoreId: uint64(r.Store)}
}

// ToReplica decodes r; nil is the zero Replica.
func ToReplica(r *kringv1.Replica) ring.Replica {
	return ring.Replica{Node: ring.NodeID(r.GetNodeId()), Store: ring.StoreID(r.GetStoreId())}
}

// FromPartition encodes p.
func FromPartition(p *ring.Partition) *kringv1.Partition {
	return &kringv1.Partition{
		Id:        uint32(p.ID),
		Epoch:     uint64(p.Epoch),
		Primary:   FromReplica(p.Primary),
		InSync:    fromReplicas(p.InSync),
		Joining:   fromReplicas(p.Joining),
		Released:  p.Released,
		SeqFloor:  p.SeqFloor,
		Recovered: p.Recovered,
	}
}

// ToPartition decodes p.
func ToPartition(p *kringv1.Partition) ring.Partition {
	return ring.Partition{
		ID:        ring.PartitionID(p.GetId()),
		Epoch:     ring.Epoch(p.GetEpoch()),
		Primary:   ToReplica(p.GetPrimary()),
		InSync:    toReplicas(p.GetInSync()),
		Joining:   toReplicas(p.GetJoining()),
		Released:  p.GetReleased(),
		SeqFloor:  p.GetSeqFloor(),
		Recovered: p.GetRecovered(),
	}
}

// FromMember encodes m.
func FromMember(m *ring.Member) *kringv1.Member {
	return &kringv1.Member{
		NodeId:    string(m.Node),
		StoreId:   uint64(m.Store),
		BootCount: m.Boot,
		Address:   m.Address,
		Zone:      m.Zone,
		Weight:    m.Weight,
		State:     kringv1.MemberState(m.State),
		StartId:   m.Start,
		Sidelined: m.Sidelined,
		Full:      m.Full,
		Reluctant: m.Reluctant,
		Group:     m.Group,
	}
}

// ToMember decodes m.
func ToMember(m *kringv1.Member) ring.Member {
	return ring.Member{
		Node:    ring.NodeID(m.GetNodeId()),
		Store:   ring.StoreID(m.GetStoreId()),
		Boot:    m.GetBootCount(),
		Address: m.GetAddress(),
		Zone:    m.GetZone(),
		Weight:  m.GetWeight(),
		State:   ring.MemberState(m.GetState()),
		Start:   m.GetStartId(),

		Sidelined: m.GetSidelined(),
		Full:      m.GetFull(),
		Reluctant: m.GetReluctant(),
		Group:     m.GetGroup(),
	}
}

// FromSettings encodes s.
func FromSettings(s ring.Settings) *kringv1.Settings {
	return &kringv1.Settings{
		ClusterId: s.ClusterID, Partitions: s.Partitions, Replicas: s.Replicas, MinInSync: s.MinInSync, Level: s.Level,
		DefaultTtls: FromDefaultTTLs(s.DefaultTTLs), PrimaryZones: string(s.PrimaryZones), GroupSize: s.GroupSize,
		Fence: FromFence(s.Fence), Revision: s.Revision,
	}
}

// ToSettings decodes s.
func ToSettings(s *kringv1.Settings) ring.Settings {
	return ring.Settings{
		ClusterID: s.GetClusterId(), Partitions: s.GetPartitions(), Replicas: s.GetReplicas(), MinInSync: s.GetMinInSync(),
		Level: s.GetLevel(), DefaultTTLs: ToDefaultTTLs(s.GetDefaultTtls()), PrimaryZones: ring.PrimaryZones(s.GetPrimaryZones()),
		GroupSize: s.GetGroupSize(), Fence: ToFence(s.GetFence()), Revision: s.GetRevision(),
	}
}

// FromFence encodes f. The zero value becomes nil.
func FromFence(f ring.Fence) *kringv1.Fence {
	if f == (ring.Fence{}) {
		return nil
	}
	return &kringv1.Fence{
		Number: f.Number, Mode: kringv1.Fence_Mode(f.Mode), Holder: f.Holder, Promoted: f.Promoted,
		Restoring: []byte(f.Restoring), Loading: f.Loading,
	}
}

// ToFence decodes f.
func ToFence(f *kringv1.Fence) ring.Fence {
	return ring.Fence{
		Number: f.GetNumber(), Mode: ring.FenceMode(f.GetMode()), Holder: f.GetHolder(), Promoted: f.GetPromoted(),
		Restoring: string(f.GetRestoring()), Loading: f.GetLoading(),
	}
}

// FromTable encodes t.
func FromTable(t *ring.Table) *kringv1.Table {
	out := &kringv1.Table{Version: t.Version, Settings: FromSettings(t.Settings)}
	out.Members = mapSlice(t.Members, FromMember)
	out.Partitions = mapSlice(t.Partitions, FromPartition)
	return out
}

// ToTable decodes t and refuses one whose partitions are not numbered 0, 1, 2, ….
func ToTable(t *kringv1.Table) (*ring.Table, error) {
	out := &ring.Table{Version: t.GetVersion(), Settings: ToSettings(t.GetSettings())}
	for _, m := range t.GetMembers() {
		out.Members = append(out.Members, ToMember(m))
	}
	for i, p := range t.GetPartitions() {
		if int(p.GetId()) != i {
			return nil, fmt.Errorf("ring table: partition %d stands at place %d", p.GetId(), i)
		}
		out.Partitions = append(out.Partitions, ToPartition(p))
	}
	compactMemory(out)
	return out, nil
}

// compactMemory puts the in-sync sets into one array, and lets all replicas of a node share its name. Every client keeps a table, and
// each garbage collection follows all its pointers.
func compactMemory(t *ring.Table) {
	names := make(map[ring.NodeID]ring.NodeID, len(t.Members))
	shared := func(r ring.Replica) ring.Replica {
		name, known := names[r.Node]
		if !known {
			name, names[r.Node] = r.Node, r.Node
		}
		return ring.Replica{Node: name, Store: r.Store}
	}
	count := 0
	for i := range t.Partitions {
		count += len(t.Partitions[i].InSync)
	}
	all := make([]ring.Replica, 0, count)
	t.Partitions = slices.Clone(t.Partitions) // drops the spare room of append
	for i := range t.Partitions {
		p, from := &t.Partitions[i], len(all)
		for _, r := range p.InSync {
			all = append(all, shared(r))
		}
		p.Primary = shared(p.Primary)
		if len(all) > from {
			p.InSync = slices.Clip(all[from:])
		}
	}
}

func fromReplicas(rs []ring.Replica) []*kringv1.Replica {
	return mapSlice(rs, func(r *ring.Replica) *kringv1.Replica { return FromReplica(*r) })
}

func toReplicas(rs []*kringv1.Replica) []ring.Replica {
	var out []ring.Replica
	for _, r := range rs {
		out = append(out, ToReplica(r))
	}
	return out
}

func mapSlice[A, B any](in []A, f func(*A) B) []B {
	if len(in) == 0 {
		return nil
	}
	out := make([]B, len(in))
	for i := range in {
		out[i] = f(&in[i])
	}
	return out
}
