package consensus

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// voteFilter is raft's network with one more rule. A coordinator whose disk was empty neither votes nor stands for election
// before it holds all decisions. Its disk may have been wiped, with entries that it had acknowledged. With its vote, a
// coordinator that missed those entries could win, and they would be lost.
//
// At the bootstrap all disks are empty, and no coordinator could win. So the rule does not apply while most
// coordinators are new: an entry that most of them do not hold was never decided.
type voteFilter struct {
	*peerTransport
	majorityIsNew func() bool
	consumer      chan raft.RPC
	stop          chan struct{}
	stopped       sync.WaitGroup
	once          sync.Once

	hasVote      atomic.Bool
	refusedVotes atomic.Uint64

	mu           sync.Mutex
	leaderTerm   uint64 // the term of the last leader that was heard
	leaderCommit uint64
}

var (
	_ raft.Transport   = (*voteFilter)(nil)
	_ raft.WithPreVote = (*voteFilter)(nil)
	_ raft.WithClose   = (*voteFilter)(nil)
)

func newVoteFilter(p *peerTransport, has bool, majorityIsNew func() bool) *voteFilter {
	v := &voteFilter{peerTransport: p, majorityIsNew: majorityIsNew, consumer: make(chan raft.RPC), stop: make(chan struct{})}
	v.hasVote.Store(has)
	v.stopped.Go(v.filterRPCs)
	return v
}

func (v *voteFilter) mayVote() bool { return v.hasVote.Load() || v.majorityIsNew() }

// Consumer implements raft.Transport.
func (v *voteFilter) Consumer() <-chan raft.RPC { return v.consumer }

// Close ends the filter and closes the network.
func (v *voteFilter) Close() error {
	v.once.Do(func() { close(v.stop) })
	v.stopped.Wait()
	return v.peerTransport.Close()
}

// RequestVote implements raft.Transport. It asks another coordinator for its vote.
func (v *voteFilter) RequestVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if !v.mayVote() {
		*resp = raft.RequestVoteResponse{RPCHeader: refusalHeader(req.RPCHeader)} // as if refused
		return nil
	}
	return v.peerTransport.RequestVote(id, target, req, resp)
}

// RequestPreVote implements raft.WithPreVote. It asks whether RequestVote would have a chance.
func (v *voteFilter) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if !v.mayVote() {
		*resp = raft.RequestPreVoteResponse{RPCHeader: refusalHeader(req.RPCHeader)}
		return nil
	}
	return v.peerTransport.RequestPreVote(id, target, req, resp)
}

// refusalHeader returns the header of a refusal. It names no term, because a refusal must not make a coordinator step down.
func refusalHeader(h raft.RPCHeader) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: h.ProtocolVersion}
}

// filterRPCs passes the requests of other coordinators to raft, except for votes that this coordinator must not give.
func (v *voteFilter) filterRPCs() {
	in := v.peerTransport.Consumer()
	for {
		select {
		case <-v.stop:
			return
		case rpc := <-in:
			if v.rejectIfForeign(&rpc) || v.interceptWithoutVote(&rpc) {
				continue
			}
			select {
			case v.consumer <- rpc:
			case <-v.stop:
				return
			}
		}
	}
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats do not pass through filterRPCs.
func (v *voteFilter) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle == nil {
		v.peerTransport.SetHeartbeatHandler(nil)
		return
	}
	v.peerTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !v.rejectIfForeign(&rpc) {
			handle(rpc)
		}
	})
}

// rejectIfForeign refuses a request of another cluster, and reports whether it did.
func (v *voteFilter) rejectIfForeign(rpc *raft.RPC) bool {
	request, ok := rpc.Command.(raft.WithRPCHeader)
	if !ok {
		return false
	}
	err := v.clusterTag.check(request.GetRPCHeader())
	if err != nil {
		rpc.Respond(nil, err)
	}
	return err != nil
}

// interceptWithoutVote refuses votes that this coordinator must not give, and reports whether it did. It also records what a leader
// reports as decided.
func (v *voteFilter) interceptWithoutVote(rpc *raft.RPC) bool {
	if v.hasVote.Load() {
		return false
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		v.mu.Lock()
		defer v.mu.Unlock()
		switch {
		case req.Term > v.leaderTerm:
			v.leaderTerm, v.leaderCommit = req.Term, req.LeaderCommitIndex
		case req.Term == v.leaderTerm: // requests may arrive out of order
			v.leaderCommit = max(v.leaderCommit, req.LeaderCommitIndex)
		}
	case *raft.RequestVoteRequest:
		if !v.majorityIsNew() {
			v.refusedVotes.Add(1)
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: refusalHeader(req.RPCHeader)}, nil)
			return true
		}
	case *raft.RequestPreVoteRequest:
		if !v.majorityIsNew() {
			v.refusedVotes.Add(1)
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: refusalHeader(req.RPCHeader)}, nil)
			return true
		}
	}
	return false
}

// caughtUp reports whether the log holds everything that was decided when a leader was last heard. lastIndex and
// lastTerm describe the last entry of the log. A leader begins its term with an entry of its own. If the log holds that
// entry, it also holds all earlier decisions. Later decisions are not above the leader's commit index.
func (v *voteFilter) caughtUp(lastIndex, lastTerm uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leaderTerm > 0 && v.leaderCommit > 0 && lastTerm == v.leaderTerm && lastIndex >= v.leaderCommit
}

// HasVote reports whether this coordinator votes and stands for election. After a start with an empty disk, it does so
// only once EnableVoting was called.
func (g *Group) HasVote() bool { return g.transport.hasVote.Load() }

// EnableVoting gives this coordinator its vote. Call it only when the disk holds all decisions: see CaughtUp.
func (g *Group) EnableVoting() { g.transport.hasVote.Store(true) }

// RefusedVotes returns how many requests for its vote this coordinator has refused because it had none.
func (g *Group) RefusedVotes() uint64 { return g.transport.refusedVotes.Load() }

// CaughtUp reports whether a follower without a vote holds everything that was decided when it last heard a leader,
// including its own addition.
func (g *Group) CaughtUp() bool {
	stats := g.raft.Stats()
	entry, err := strconv.ParseUint(stats["last_log_term"], 10, 64)
	if err != nil {
		return false
	}
	snapshot, err := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return err == nil && g.transport.caughtUp(g.raft.LastIndex(), max(entry, snapshot)) && g.isAdditionCommitted()
}

// isAdditionCommitted reports whether the addition of this coordinator is decided. A leader sends its log before that. If it then fails, the next
// leader may not know this coordinator, and accepts its directory only if that has never had a vote.
func (g *Group) isAdditionCommitted() bool {
	servers, err := g.Servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == g.id })
	if err != nil || i < 0 {
		return false
	}
	if servers[i].Suffrage == raft.Voter { // only a decided member is promoted, and an undecided change may need its vote
		return true
	}
	index, err := g.log.LastIndex()
	for ; err == nil && index > g.raft.CommitIndex(); index-- {
		var undecided raft.Log
		err = g.log.GetLog(index, &undecided)
		if undecided.Type == raft.LogConfiguration {
			return false
		}
	}
	return err == nil
}
