package consensus

import (
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// clusterTag adds the ID of the cluster to every message of raft, and refuses messages of other clusters. The greeting
// of a connection names only the cluster's name, which several clusters may have.
//
// The ID follows the address of the sender in the header of a message. Raft uses that address only to compare it with
// the one in another message of the same sender. Messages without an ID are accepted.
type clusterTag struct {
	id atomic.Pointer[string]
	// mayJoin reports whether a coordinator without a cluster may follow this one; nil: any.
	mayJoin func(clusterID string) bool
}

const clusterSeparator = "#" // not part of any address

func (t *clusterTag) set(id string) {
	if id != "" {
		t.id.Store(&id)
	}
}

// localID returns the ID of this coordinator's cluster, or an empty string.
func (t *clusterTag) localID() string {
	if id := t.id.Load(); id != nil {
		return *id
	}
	return ""
}

// encode returns the sender's address for the header of a message.
func (t *clusterTag) encode(address []byte) []byte {
	if id := t.localID(); id != "" {
		return append(address, clusterSeparator+id...)
	}
	return address
}

// decode returns the address without the ID.
func (*clusterTag) decode(encoded raft.ServerAddress) raft.ServerAddress {
	address, _, _ := strings.Cut(string(encoded), clusterSeparator)
	return raft.ServerAddress(address)
}

// check returns an error if a message comes from another cluster.
func (t *clusterTag) check(h raft.RPCHeader) error {
	address, theirs, marked := strings.Cut(string(h.Addr), clusterSeparator)
	switch own := t.localID(); {
	case !marked:
	case own != "" && theirs != own:
		return fmt.Errorf("coordinator %s at %s belongs to cluster %s, this one to %s", h.ID, address, theirs, own)
	case own == "" && t.mayJoin != nil && !t.mayJoin(theirs):
		return fmt.Errorf("coordinator %s at %s belongs to cluster %s, which has not answered at the addresses in --join", h.ID, address, theirs)
	}
	return nil
}

// EncodePeer implements raft.Transport.
func (p *peerTransport) EncodePeer(id raft.ServerID, address raft.ServerAddress) []byte {
	return p.clusterTag.encode(p.NetworkTransport.EncodePeer(id, address))
}

// DecodePeer implements raft.Transport.
func (p *peerTransport) DecodePeer(encoded []byte) raft.ServerAddress {
	return p.clusterTag.decode(p.NetworkTransport.DecodePeer(encoded))
}

// SetCluster makes raft's messages carry the ID of the cluster. From then on, messages of other clusters are refused.
func (g *Group) SetCluster(id string) { g.transport.clusterTag.set(id) }

// Cluster returns the ID that raft's messages carry, or an empty string.
func (g *Group) Cluster() string { return g.transport.clusterTag.localID() }
