package coordinator

import (
	"net"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/await"
)

// TestAnswersOfOthersDoNotCount: c3 now has the old address of c2. The vote of c3 must not count as the vote of c2.
func TestAnswersOfOthersDoNotCount(t *testing.T) {
	open := func() (*raft.NetworkTransport, string) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return newTransport(newStream(l, l.Addr().String(), "test"), newRaftLogger(testLogger("c"))), l.Addr().String()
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
	p := &peers{NetworkTransport: c1, address: func(id string) string { return known[id] }}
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

func TestReaddress(t *testing.T) {
	at := func(id, address string) raft.Server {
		return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address)}
	}
	for name, test := range map[string]struct {
		now     map[string]string // address according to gossip; without one the coordinator is dead
		changes []string
	}{
		"nothing":                       {map[string]string{"c1": "a:1", "c2": "b:1"}, nil},
		"moved":                         {map[string]string{"c1": "a:1", "c2": "x:1"}, []string{"c2 x:1"}},
		"exchanged":                     {map[string]string{"c1": "b:1", "c2": "a:1"}, []string{"c2 c2.invalid:1", "c1 b:1", "c2 a:1"}},
		"another's, which is away":      {map[string]string{"c1": "b:1"}, []string{"c2 c2.invalid:1", "c1 b:1"}},
		"two claim it, one had it long": {map[string]string{"c1": "b:1", "c2": "b:1"}, nil},
	} {
		servers := []raft.Server{at("c1", "a:1"), at("c2", "b:1"), at("c3", "c:1")}
		seen := map[string]gossip.Member{}
		for id, address := range test.now {
			seen[id] = gossip.Member{ID: id, Role: gossip.RoleCoordinator, Alive: true, RaftAddress: address}
		}
		var changes []string
		for range 10 {
			s, ok := readdress(servers, seen)
			if !ok {
				break
			}
			changes = append(changes, string(s.ID)+" "+string(s.Address))
			servers[slices.IndexFunc(servers, func(o raft.Server) bool { return o.ID == s.ID })] = s
		}
		require.Equal(t, test.changes, changes, name)
	}
}

// TestCoordinatorsExchangeTheirAddresses stops all coordinators. Each restarts with the old address of another one, or
// with a new address.
func TestCoordinatorsExchangeTheirAddresses(t *testing.T) {
	for name, coordinators := range map[string]int{"one": 1, "three": 3} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, coordinators, 1)
			nodes := c.form(1)
			c.allVote()
			for _, p := range c.processes {
				p.halt()
			}
			first := c.processes[0].raft
			for i, p := range c.processes {
				if i+1 < coordinators {
					p.raft = c.processes[i+1].raft
				} else {
					p.raft = first
					if coordinators == 1 {
						p.raft = reserve(t)
					}
				}
			}
			for _, p := range c.processes {
				p.start()
			}
			leader := c.leader()
			await.Until(t, "raft knows the new addresses", func() bool {
				servers, err := leader.coordinator.consensus.servers()
				require.NoError(t, err)
				return !slices.ContainsFunc(c.processes, func(p *process) bool {
					return !slices.ContainsFunc(servers, func(s raft.Server) bool {
						return string(s.ID) == p.id && string(s.Address) == p.raft
					})
				})
			})
			require.NotNil(t, leader.coordinator.feed.table().Member("n1"), nodes[0].member)
		})
	}
}
