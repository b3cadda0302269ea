package consensus

import (
	"net"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestAnswersOfOthersDoNotCount: c3 now has the old address of c2. The vote of c3 must not count as the vote of c2.
func TestAnswersOfOthersDoNotCount(t *testing.T) {
	open := func() (*raft.NetworkTransport, string) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return newTransport(newStreamLayer(l, l.Addr().String(), "test"), newRaftLogger(testLogger("c"))), l.Addr().String()
	}
	c1, _ := open()
	c3, address := open()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 4 {
			rpc := <-c3.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: raft.RPCHeader{ID: []byte("c3")}, Granted: true}, nil)
		}
	}()
	known := map[string]string{}
	p := &peerTransport{NetworkTransport: c1, lookupAddress: func(id string) string { return known[id] }}
	ask := func(id raft.ServerID, configured string) error {
		var resp raft.RequestVoteResponse
		return p.RequestVote(id, raft.ServerAddress(configured), &raft.RequestVoteRequest{}, &resp)
	}
	require.ErrorContains(t, ask("c2", address), "c3 answers")
	require.NoError(t, ask("c3", address))
	known["c2"], known["c3"] = address, address
	require.ErrorContains(t, ask("c2", "127.0.0.1:1"), "c3 answers")
	require.NoError(t, ask("c3", "127.0.0.1:1"), "gossip knows where it is")
	<-done
	require.NoError(t, c1.Close())
	require.NoError(t, c3.Close())
}
