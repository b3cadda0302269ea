// Package ring computes the placement of data: which partition a key belongs to, which nodes hold the partition, and
// how its configuration may change. The package is pure: no I/O, no goroutines, no clocks, no logging.
//
// Only Epoch, NodeID and PartitionID are part of Kring's public Go API: any release may change the rest.
//
// This file defines the types. plan.go computes where copies should be. change.go checks changes of a
// configuration. diff.go computes and applies changes of the partition map.
package ring

import (
	"fmt"
	"slices"
)

// Limits and defaults of a cluster.
const (
	MaxPartitions   = 16384 // partitions of a cluster
	MaxReplicas     = 7     // copies of a partition
	MaxKeyBytes     = 4096  // size of a key
	DefaultWeight   = 100   // weight of a node, unless set
	DefaultReplicas = 3     // copies of a partition, unless set
)

// NodeID is the name of a storage node, such as "n1". The node keeps it when its disk is replaced.
type NodeID string

// StoreID identifies a data directory, called the node's disk in this package. It is generated when the directory is
// created. An empty disk under a known NodeID is therefore a new replica.
type StoreID uint64

// Replica identifies one copy: the node, and the disk that the node had when it received the copy.
type Replica struct {
	Node  NodeID
	Store StoreID
}

func (r Replica) String() string { return fmt.Sprintf("%s/%x", r.Node, uint64(r.Store)) }

// IsZero reports whether r names no replica.
func (r Replica) IsZero() bool { return r == Replica{} }

// PartitionID is the number of a partition, from 0 to Settings.Partitions-1.
type PartitionID uint32

// Epoch orders the configurations of one partition. Epochs compare as numbers, and the zero Epoch is below every real
// one. The upper 16 bits count how often the coordinators were restored from a backup. The lower 48 bits are the number
// of the change. A restore raises the count, so no epoch is used twice.
type Epoch uint64

const epochNumberBits = 48

// NewEpoch combines the two parts. number must stay below 2^48, restores below 2^16.
func NewEpoch(restores uint16, number uint64) Epoch {
	return Epoch(uint64(restores)<<epochNumberBits | number&(1<<epochNumberBits-1))
}

// Restores returns how often the coordinators had been restored from a backup when they assigned e.
func (e Epoch) Restores() uint16 { return uint16(e >> epochNumberBits) }

// Number returns the number of the change within one restore count.
func (e Epoch) Number() uint64 { return uint64(e) & (1<<epochNumberBits - 1) }

// Next returns the epoch after e.
func (e Epoch) Next() Epoch { return e + 1 }

func (e Epoch) String() string {
	if e.Restores() == 0 {
		return fmt.Sprintf("%d", e.Number())
	}
	return fmt.Sprintf("%d.%d", e.Restores(), e.Number())
}

// Partition is the configuration of one partition. Only the coordinators change it, and each change is a
// compare-and-set on Epoch. Partition maps share these values, so the caller must not modify one: Clone it first.
type Partition struct {
	ID      PartitionID
	Epoch   Epoch
	Primary Replica   // one of InSync
	InSync  []Replica // a write commits when all of these have it; sorted by node
	// Joining replicas receive every entry and do not count yet. They are sorted by node. No replica is in both sets. A
	// node can be in both: with its lost disk in InSync, and with its new one here.
	Joining []Replica
	// Released says that the primary of the previous epoch stopped serving permanently before this epoch was decided (a
	// planned handover). So the new primary need not wait for any lease of the old one. Released applies to this epoch
	// only. Nodes do not keep it on disk, because a restarted node may not be primary in the same epoch anyway.
	Released bool
	// SeqFloor is not 0 once an operator has overridden the loss of all in-sync copies (see Override). Every entry
	// logged after that has a higher seq, so no version is used twice. Every later change keeps SeqFloor.
	SeqFloor uint64
	// Recovered says that an operator has dropped the lost copies, and that fewer than Settings.MinInSync replicas have been
	// in sync since. The operator has accepted that, so the partition takes writes. Nodes learn it only from the partition
	// map.
	Recovered bool
}

// IsInSync reports whether r is in the in-sync set.
func (p *Partition) IsInSync(r Replica) bool { return slices.Contains(p.InSync, r) }

// IsJoining reports whether r is a joiner.
func (p *Partition) IsJoining(r Replica) bool { return slices.Contains(p.Joining, r) }

// Clone returns a copy that shares nothing with p.
func (p *Partition) Clone() Partition {
	c := *p
	c.InSync = append([]Replica(nil), p.InSync...)
	c.Joining = append([]Replica(nil), p.Joining...)
	return c
}

// MemberState is the state of a node as the coordinators see it.
type MemberState uint8

// The states of a member.
const (
	MemberUp       MemberState = 1 // heartbeats arrive
	MemberDown     MemberState = 2 // it has failed
	MemberDraining MemberState = 3 // it moves its copies to other nodes
)

func (s MemberState) String() string {
	switch s {
	case MemberUp:
		return "up"
	case MemberDown:
		return "down"
	case MemberDraining:
		return "draining"
	}
	return "unknown"
}

// Member is a registered storage node.
type Member struct {
	Node    NodeID
	Store   StoreID
	Boot    uint64 // rises at every start
	Start   uint64 // random ID of this start; 0: registered by a release without such IDs
	Address string // gRPC, "IP:PORT"
	Zone    string // empty: a zone of its own
	Weight  uint32 // relative share of the copies; 0: DefaultWeight
	State   MemberState
	// Sidelined says that the node is slow. It is primary and in sync only where no other replica can be.
	Sidelined bool
	// Full says that its disk is full while other nodes have room. It is then primary and in sync only where no other replica can be.
	Full bool
	// Reluctant says that its clock is wrong, its data is damaged or its disk is low. Other nodes are better primaries.
	Reluctant bool
	// Group is the number of its group; 0: it has none. See Groups.
	Group uint32
}

// Replica returns m's node with its current disk.
func (m *Member) Replica() Replica { return Replica{m.Node, m.Store} }

// Settings are fixed when a cluster forms. Only Replicas, MinInSync, Level, DefaultTTLs, PrimaryZones, GroupSize and Fence can change later.
type Settings struct {
	ClusterID  string
	Partitions uint32 // 1 to MaxPartitions
	Replicas   uint32 // 1 to MaxReplicas
	MinInSync  uint32 // 1 to Replicas
	Level      uint32 // the cluster level, see NewestLevel; it never falls

	DefaultTTLs  DefaultTTLs
	PrimaryZones PrimaryZones
	GroupSize    uint32 // each partition stays within one group of at least so many nodes; 0: there are no groups
	Fence        Fence
	// Revision rises with each change of Replicas, MinInSync, DefaultTTLs or GroupSize, from cluster level 11 on. 0: their age is not known.
	Revision uint64
}

// Table is the partition map: everything that is needed to route a request. A published *Table is never modified.
type Table struct {
	Version    uint64 // the coordinators' raft index of the last change
	Settings   Settings
	Members    []Member    // sorted by Node
	Partitions []Partition // Partitions[i].ID == i; empty until the cluster has formed
}

// Formed reports whether the cluster has its partitions.
func (t *Table) Formed() bool { return len(t.Partitions) > 0 }

// Member returns the member named id, or nil.
func (t *Table) Member(id NodeID) *Member {
	lo, hi := 0, len(t.Members)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if t.Members[mid].Node < id {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo < len(t.Members) && t.Members[lo].Node == id {
		return &t.Members[lo]
	}
	return nil
}
