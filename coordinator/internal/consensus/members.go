package consensus

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/proto/kverr"
)

// configChangeRetryDelay is the pause that a caller should make before it repeats a change with an unknown outcome.
const configChangeRetryDelay = 100 * time.Millisecond

// Servers returns the coordinators in raft's configuration. There are none before the bootstrap.
func (g *Group) Servers() ([]raft.Server, error) {
	f := g.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("coordinator: raft configuration: %w", err)
	}
	return f.Configuration().Servers, nil
}

// Bootstrap writes the first entry of the log, which names the voters. It returns raft.ErrCantBootstrap if the disk
// already has an entry or a term. After ErrDiskStuck, raft completes the bootstrap when the disk answers.
func (g *Group) Bootstrap(voters []raft.Server) error {
	return g.awaitFuture(g.raft.BootstrapCluster(raft.Configuration{Servers: voters}))
}

// AddNonvoter adds a coordinator that receives the log but has no vote.
func (g *Group) AddNonvoter(id raft.ServerID, address raft.ServerAddress) error {
	return g.awaitConfigChange(g.raft.AddNonvoter(id, address, 0, proposeTimeout))
}

// Promote makes a coordinator a voter.
func (g *Group) Promote(s raft.Server) error {
	return g.awaitConfigChange(g.raft.AddVoter(s.ID, s.Address, 0, proposeTimeout))
}

// Remove removes a coordinator from raft's configuration.
func (g *Group) Remove(id raft.ServerID) error {
	return g.awaitConfigChange(g.raft.RemoveServer(id, 0, proposeTimeout))
}

// UpdateAddress changes the address of a coordinator in raft's configuration to s.Address.
func (g *Group) UpdateAddress(s raft.Server) error {
	g.transport.awaitRaftLoop.Store(&g.awaitRaftLoop)
	if s.Suffrage == raft.Voter {
		return g.Promote(s)
	}
	return g.AddNonvoter(s.ID, s.Address)
}

// awaitConfigChange waits for a change of raft's configuration. It returns within a few raft timeouts, as Propose does.
func (g *Group) awaitConfigChange(f raft.IndexFuture) error {
	err := g.awaitFuture(f)
	if err == nil {
		return nil
	}
	if pe := proposeError(err); kverr.CodeOf(pe) != kverr.OutcomeUnknown {
		return pe
	}
	return kverr.Retry(kverr.Unavailable, configChangeRetryDelay, "the outcome is not known: "+err.Error()+"; to ask again does no harm")
}
