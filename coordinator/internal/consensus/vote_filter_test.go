package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestCaughtUp(t *testing.T) {
	v := &voteFilter{majorityIsNew: func() bool { return true }}
	require.False(t, v.caughtUp(0, 0), "no leader was heard")
	hear := func(term, commit uint64) {
		require.False(t, v.interceptWithoutVote(&raft.RPC{Command: &raft.AppendEntriesRequest{Term: term, LeaderCommitIndex: commit}}))
	}
	hear(5, 0)
	require.False(t, v.caughtUp(64, 5), "a leader that does not know yet what is decided")
	hear(5, 100)
	require.False(t, v.caughtUp(64, 4))
	require.False(t, v.caughtUp(64, 5), "behind")
	hear(5, 0)
	hear(5, 50)
	require.False(t, v.caughtUp(64, 5), "what was sent before and came late takes nothing back")
	require.False(t, v.caughtUp(100, 4), "the leader's own first entry is missing")
	require.True(t, v.caughtUp(100, 5))
	hear(4, 200)
	require.True(t, v.caughtUp(100, 5), "a former leader says nothing")
	hear(6, 100)
	require.False(t, v.caughtUp(100, 5), "a new leader says more")
}

// TestNewCoordinatorDoesNotStand: a coordinator that holds only some of the decisions does not stand for election
// either.
func TestNewCoordinatorDoesNotStand(t *testing.T) {
	v := &voteFilter{majorityIsNew: func() bool { return false }}
	vote := raft.RequestVoteResponse{Granted: true}
	require.NoError(t, v.RequestVote("c2", "127.0.0.1:1", &raft.RequestVoteRequest{Term: 9}, &vote))
	require.False(t, vote.Granted)
	pre := raft.RequestPreVoteResponse{Granted: true}
	require.NoError(t, v.RequestPreVote("c2", "127.0.0.1:1", &raft.RequestPreVoteRequest{Term: 9}, &pre))
	require.False(t, pre.Granted)
	answers := make(chan raft.RPCResponse, 1)
	for _, command := range []any{&raft.RequestVoteRequest{Term: 9}, &raft.RequestPreVoteRequest{Term: 9}} {
		require.True(t, v.interceptWithoutVote(&raft.RPC{Command: command, RespChan: answers}))
		require.NoError(t, (<-answers).Error)
	}
	v.hasVote.Store(true)
	require.False(t, v.interceptWithoutVote(&raft.RPC{Command: &raft.RequestVoteRequest{}}))
	require.True(t, v.mayVote())
}
