package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func header(address string) raft.RPCHeader {
	return raft.RPCHeader{ID: []byte("c1"), Addr: []byte(address)}
}

func TestRaftMessagesNameTheirCluster(t *testing.T) {
	var none, mine, other clusterTag
	mine.set("mine")
	other.set("other")
	const address = "10.0.0.1:7101"
	for name, test := range map[string]struct {
		from, to *clusterTag
		refused  bool
	}{
		"within the cluster":              {&mine, &mine, false},
		"of another cluster":              {&other, &mine, true},
		"of an older release, or a new":   {&none, &mine, false},
		"to one that has no cluster yet":  {&mine, &none, false},
		"both before the first formation": {&none, &none, false},
	} {
		t.Run(name, func(t *testing.T) {
			encoded := test.from.encode([]byte(address))
			require.EqualValues(t, address, test.to.decode(raft.ServerAddress(encoded)))
			require.Equal(t, test.refused, test.to.check(header(string(encoded))) != nil)
		})
	}
}

// TestVotesRefuseOtherClusters: heartbeats and all other requests take different ways through raft's network.
func TestVotesRefuseOtherClusters(t *testing.T) {
	v := &voteFilter{peerTransport: &peerTransport{}}
	v.clusterTag.set("mine")
	answer := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header("a:1" + clusterSeparator + "other")}, RespChan: answer}
	require.True(t, v.rejectIfForeign(&rpc))
	require.ErrorContains(t, (<-answer).Error, "belongs to cluster other")
	rpc.Command = &raft.AppendEntriesRequest{RPCHeader: header("a:1" + clusterSeparator + "mine")}
	require.False(t, v.rejectIfForeign(&rpc))
}

func TestFreshCoordinatorFollowsOnlyAnInvitation(t *testing.T) {
	mark := clusterTag{mayJoin: func(id string) bool { return id == "own" }}
	from := func(id string) raft.RPCHeader {
		return raft.RPCHeader{Addr: []byte("127.0.0.1:1" + clusterSeparator + id)}
	}
	require.NoError(t, mark.check(from("own")))
	require.ErrorContains(t, mark.check(from("other")), "--join")
}
