package ring

import (
	"errors"
	"fmt"
	"slices"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"
)

// The parameters of the library's ring are part of the layout; testdata/preferred.golden checks them.
const (
	virtualNodes  = 100  // points of a member on the ring
	maxLoadFactor = 1.25 // limit of the partitions that prefer one member, relative to the mean

	// maxLibraryMembers is the largest number of members for which the library computes the layout. It sorts the whole
	// ring again for each member that it gets: 0.1 s for 128 members, 10 s for 1,000.
	maxLibraryMembers = 128
)

// MaxMembers bounds the storage nodes of a cluster.
const MaxMembers = 4096

// Errors of Preferred and Plan.
var (
	ErrNoMembers    = errors.New("ring: no storage node can take copies")
	ErrMembers      = errors.New("ring: unusable list of members")
	ErrBadPartition = errors.New("ring: number of partitions out of range")
)

type libraryMember NodeID

func (m libraryMember) String() string { return string(m) }

type libraryHasher struct{}

func (libraryHasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }

// Preferred returns the member that each partition prefers: owners[p] for partition p. It uses the bounded-load ring of
// buraksezer/consistent. The result is a target: the primary and the copies of a partition may be on other nodes (see
// Plan). The order of members does not matter. There must be 1 to MaxMembers members, each with a unique name, and 1 to
// MaxPartitions partitions.
//
// Preferred takes 2 ms for 10 members and 70 ms for 100, so compute it once for each change of membership.
func Preferred(members []NodeID, partitions uint32) ([]NodeID, error) {
	if partitions == 0 || partitions > MaxPartitions {
		return nil, fmt.Errorf("%w: %d, want 1 to %d", ErrBadPartition, partitions, MaxPartitions)
	}
	sorted, err := sortedIDs(members)
	if err != nil {
		return nil, err
	}
	if len(sorted) > maxLibraryMembers {
		return largeLayout(sorted, partitions)
	}
	return libraryLayout(sorted, partitions)
}

func libraryLayout(members []NodeID, partitions uint32) (owners []NodeID, err error) {
	list := make([]consistent.Member, len(members))
	for i, id := range members {
		list[i] = libraryMember(id)
	}
	// The library panics if it finds no room for a partition. Its bound for each member, ceil(1.25·P/N), always leaves
	// room. The recovery protects the coordinator from a version of the library that counts differently.
	defer func() {
		if r := recover(); r != nil {
			owners, err = nil, fmt.Errorf("ring: preferred layout of %d partitions on %d members: %v",
				partitions, len(members), r)
		}
	}()
	library := consistent.New(list, consistent.Config{
		Hasher:            libraryHasher{},
		PartitionCount:    int(partitions),
		ReplicationFactor: virtualNodes,
		Load:              maxLoadFactor,
	})
	owners = make([]NodeID, partitions)
	for p := range owners {
		owner, ok := library.GetPartitionOwner(p).(libraryMember)
		if !ok {
			return nil, fmt.Errorf("ring: the preferred layout leaves partition %d of %d without an owner", p, partitions)
		}
		owners[p] = NodeID(owner)
	}
	return owners, nil
}

// PreferredOwners is Preferred for the members of t that may keep copies: all but the draining ones. A node that is
// down is included, so a restart changes nothing.
func (t *Table) PreferredOwners() ([]NodeID, error) {
	var ids []NodeID
	for i := range t.Members {
		if t.Members[i].State != MemberDraining {
			ids = append(ids, t.Members[i].Node)
		}
	}
	return Preferred(ids, t.Settings.Partitions)
}

func sortedIDs(members []NodeID) ([]NodeID, error) {
	if len(members) == 0 {
		return nil, ErrNoMembers
	}
	if len(members) > MaxMembers {
		return nil, fmt.Errorf("%w: %d members, at most %d", ErrMembers, len(members), MaxMembers)
	}
	sorted := slices.Clone(members)
	slices.Sort(sorted)
	for i, id := range sorted {
		if id == "" {
			return nil, fmt.Errorf("%w: a member without a name", ErrMembers)
		}
		if i > 0 && sorted[i-1] == id {
			return nil, fmt.Errorf("%w: %q twice", ErrMembers, id)
		}
	}
	return sorted, nil
}
