package consensus

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// peerTransport is raft's network, addressed by the ids of coordinators. The addresses in raft's configuration may be outdated:
// a coordinator may have restarted with a new address, and another one may now use the old one. So peerTransport looks
// up the address for every message. It drops the answer of any other coordinator, because raft would attribute it to
// the one that was asked.
type peerTransport struct {
	*raft.NetworkTransport
	lookupAddress func(id string) string // returns the newest known address; empty: none
	clusterTag    clusterTag
	// awaitRaftLoop waits until raft's main goroutine has finished its current work. It is set before this coordinator first
	// changes an address in raft's configuration. See AppendEntries.
	awaitRaftLoop atomic.Pointer[func()]
}

func (p *peerTransport) resolveAddress(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if newest := p.lookupAddress(string(id)); newest != "" {
		return raft.ServerAddress(newest)
	}
	return configured
}

// checkResponder returns an error if another coordinator than the asked one has answered, or one of another cluster. It accepts answers without an
// id, because refused votes have none: see refusalHeader.
func (p *peerTransport) checkResponder(asked raft.ServerID, at raft.ServerAddress, h raft.RPCHeader, err error) error {
	if err == nil {
		err = p.clusterTag.check(h)
	}
	if err == nil && len(h.ID) > 0 && raft.ServerID(h.ID) != asked {
		return fmt.Errorf("coordinator %s answers at %s, the address of %s", h.ID, at, asked)
	}
	return err
}

// AppendEntries implements raft.Transport. After it returns, raft (1.8.0, updateLastAppended) reads the description of
// the peer without its lock. At the same time, raft's main goroutine may write a new address there. Waiting for the
// main goroutine avoids this race. Heartbeats, which have no entries, must not wait for it.
func (p *peerTransport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	target = p.resolveAddress(id, target)
	err := p.NetworkTransport.AppendEntries(id, target, req, resp)
	if awaitRaftLoop := p.awaitRaftLoop.Load(); awaitRaftLoop != nil && len(req.Entries) > 0 {
		(*awaitRaftLoop)()
	}
	return p.checkResponder(id, target, resp.RPCHeader, err)
}

// RequestVote implements raft.Transport.
func (p *peerTransport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	target = p.resolveAddress(id, target)
	err := p.NetworkTransport.RequestVote(id, target, req, resp)
	return p.checkResponder(id, target, resp.RPCHeader, err)
}

// RequestPreVote implements raft.WithPreVote.
func (p *peerTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	target = p.resolveAddress(id, target)
	err := p.NetworkTransport.RequestPreVote(id, target, req, resp)
	return p.checkResponder(id, target, resp.RPCHeader, err)
}

// InstallSnapshot implements raft.Transport.
func (p *peerTransport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	target = p.resolveAddress(id, target)
	err := p.NetworkTransport.InstallSnapshot(id, target, req, resp, data)
	return p.checkResponder(id, target, resp.RPCHeader, err)
}

// TimeoutNow implements raft.Transport.
func (p *peerTransport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	target = p.resolveAddress(id, target)
	err := p.NetworkTransport.TimeoutNow(id, target, req, resp)
	return p.checkResponder(id, target, resp.RPCHeader, err)
}
