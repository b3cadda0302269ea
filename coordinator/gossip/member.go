package gossip

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Member is a process as gossip sees it. If several boots of its role and ID are known, it is the one that
// pickActiveInstance returns.
type Member struct {
	ID          string
	Role        Role
	Alive       bool      // a hint: gossip may be wrong
	Leaving     bool      // it has announced a clean stop
	Since       time.Time // when Alive last changed, by the local clock
	BootID      uint64    // random at every start of the process
	BootCount   uint64    // nodes: boot count of the data directory; 0: none
	Started     time.Time // measured by the process's own clock
	Address     string    // its gossip address, "IP:PORT"
	GRPCAddress string    // "IP:PORT" or "HOST:PORT"
	RaftAddress string    // coordinators: "IP:PORT" or "HOST:PORT"
	Disk        Disk      // coordinators: state of the data directory
	FreshSeen   uint64    // coordinators: digest of the fresh coordinators that it sees; see kringv1.GossipMeta
	Founding    string    // fresh coordinators: the settings for a new cluster; see kringv1.GossipMeta
	NewestLevel uint32    // the highest cluster level that it supports
	Identity    uint64    // digest of its identity file; 0: it has none
	Version     string    // of the program; empty: its release sends none
	Stop        Stop
	// HasCluster says that it belongs to a cluster. It is false for a new member.
	HasCluster bool
	// Rivals counts the other live boots with the same role and ID: after a recent restart, or if two processes share
	// an ID.
	Rivals int

	clusterDigest     uint64    // digest of its cluster's ID; 0: unknown
	addressKnownSince time.Time // when a boot with this role and ID became known at this address, by the local clock
	// It is alive according to gossip, but did not answer this process; see runDuplicateProbes.
	probeFailed bool
}

// memberKey identifies a member across all its boots. Processes of different roles may share an ID.
type memberKey struct {
	role Role
	id   string
}

func (m *Member) key() memberKey { return memberKey{m.Role, m.ID} }

func encodeMeta(m *kringv1.GossipMeta) ([]byte, error) {
	b, err := proto.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("gossip: metadata: %w", err)
	}
	if len(b) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("gossip: metadata of %q has %d bytes, at most %d fit: shorten the id or the addresses",
			m.GetId(), len(b), memberlist.MetaMaxSize)
	}
	return b, nil
}

func decodeMember(n *memberlist.Node) (Member, error) {
	var meta kringv1.GossipMeta
	if err := proto.Unmarshal(n.Meta, &meta); err != nil {
		return Member{}, fmt.Errorf("metadata of %q: %w", n.Name, err)
	}
	if named := memberName(Role(meta.GetRole()), meta.GetId(), meta.GetBootId()); n.Name != named {
		return Member{}, fmt.Errorf("metadata of %q names %q", n.Name, named)
	}
	ip, ok := netip.AddrFromSlice(n.Addr)
	if !ok {
		return Member{}, fmt.Errorf("address of %q has %d bytes", n.Name, len(n.Addr))
	}
	return Member{
		ID: meta.GetId(), Role: Role(meta.GetRole()), Leaving: meta.GetLeaving(),
		BootID: meta.GetBootId(), BootCount: meta.GetBootCount(), Started: time.UnixMilli(meta.GetStartedUnixMillis()),
		Address:     netip.AddrPortFrom(ip.Unmap(), n.Port).String(),
		GRPCAddress: meta.GetGrpcAddress(), RaftAddress: meta.GetRaftAddress(),
		Disk: Disk(meta.GetDisk()), FreshSeen: meta.GetFreshSeen(), NewestLevel: meta.GetNewestLevel(),
		Identity: meta.GetIdentity(), Stop: Stop(meta.GetStop()), HasCluster: meta.GetCluster() != 0, clusterDigest: meta.GetCluster(),
		Founding: meta.GetFounding(), Version: meta.GetVersion(),
	}, nil
}

func memberName(role Role, id string, boot uint64) string {
	return fmt.Sprintf("%s/%s/%016x", role, id, boot)
}
