package coordinator

import (
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/ring"
)

// scaleJoiners is how many nodes may join after the cluster has formed.
const scaleJoiners = 10

// scaleChild makes a child process a coordinator of a simulated cluster.
type scaleChild struct {
	Nodes      int
	Partitions uint32
	// Times that replace the defaults if the machine may be busy with other tests.
	RaftTimeout, SilentAfter, HungAfter time.Duration
	OutAfter                            time.Duration
	Profile                             string // "IP:PORT" of net/http/pprof
}

func (s *scaleChild) apply(cfg *Config) {
	cfg.BootstrapNodes, cfg.Partitions, cfg.Replicas, cfg.MinInSync = s.Nodes, s.Partitions, 3, 2
	cfg.OutAfter = s.OutAfter
	cfg.RaftTimeout, cfg.LeaderlessAfter = DefaultRaftTimeout, DefaultLeaderless
	if s.RaftTimeout > 0 {
		cfg.RaftTimeout, cfg.LeaderlessAfter = s.RaftTimeout, 3*s.RaftTimeout
		cfg.SilentAfter, cfg.HungAfter = s.SilentAfter, s.HungAfter
	}
}

// gossipOf adds the simulated nodes to the members of gossip. They are always alive, so only heartbeats and the reports
// of other nodes reveal a death. The cost is that of the real list without the packets: one copy and one map in every
// round.
func (s *scaleChild) gossipOf(others func() []gossip.Member) func() []gossip.Member {
	return func() []gossip.Member {
		members := others()
		for i := range s.Nodes + scaleJoiners {
			members = append(members, gossip.Member{
				ID: fmt.Sprintf("n%04d", i), Role: gossip.RoleNode, Alive: true, NewestLevel: ring.NewestLevel,
			})
		}
		return members
	}
}

// serveProfiles serves profiles until the process ends.
func (s *scaleChild) serveProfiles() error {
	l, err := net.Listen("tcp", s.Profile)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(l) }() // it runs until the process ends
	return nil
}
