package coordinator

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/testkit/await"
)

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
			s, ok := nextAddressChange(servers, seen)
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
			virtually(t, func(t *testing.T) {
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
					servers, err := leader.coordinator.consensus.Servers()
					require.NoError(t, err)
					return !slices.ContainsFunc(c.processes, func(p *process) bool {
						return !slices.ContainsFunc(servers, func(s raft.Server) bool {
							return string(s.ID) == p.id && string(s.Address) == p.raft
						})
					})
				})
				require.NotNil(t, leader.coordinator.mapFeed.table().Member("n1"), nodes[0].member)
			})
		})
	}
}
