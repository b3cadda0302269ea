//go:build sim

package sim

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/ring/concern"
)

// This file has short scenarios for cases that random runs reach only rarely.

// play runs a scenario in a small cluster. The cluster must heal afterwards, and have all its keys.
func play(t *testing.T, coordinators int, scenario func(*cluster)) {
	small := shape{Coordinators: coordinators, Nodes: 4, Gateways: 1, Partitions: 8, Replicas: 3, MinInSync: 2}
	playIn(t, small, func(c *cluster, _ *ledger) { scenario(c) })
}

func playIn(t *testing.T, s shape, scenario func(*cluster, *ledger)) {
	o, err := simulate(t, 1, func(w *world) {
		c := w.newCluster("", s)
		kept := c.newLedger()
		c.causes += 3
		scenario(c, kept)
		c.heal()
		kept.audit(c)
	})
	require.NoError(t, err)
	require.Empty(t, o.Violations, o.dir)
}

// A node that was cut off while its twin took over must end, and name the remedy.
func TestReplacedNodeEnds(t *testing.T) {
	play(t, 1, func(c *cluster) {
		s := c.of(identity.Node)[0]
		defer c.network.Isolate(s.ip)()
		twin := s.newTwin()
		twin.start()
		defer twin.kill()
		c.await("the twin takes over", c.ofNode(s, func(n *api.Node) bool { return n.Address != twin.address(grpcPort) }).err)
	})
}

func TestSlowMoveSparesASmallDisk(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.check(progress, calmOperations().try(c, "small-disk-move"), "no slow move has begun")
	})
}

// The gateway follows one of the coordinators. A cut closes no connection, so only the answers to heartbeats show the newer map.
func TestGatewayLeavesASilentCoordinator(t *testing.T) {
	play(t, 3, func(c *cluster) {
		for _, s := range c.of(identity.Coordinator) {
			heal, end := c.network.Isolate(s.ip), s.trouble()
			c.sleep(time.Second)
			began := time.Now()
			defaultTTL(c, func() {})
			const beforeKeepalive = 11 * time.Second // gRPC ends a silent connection later than that
			c.check(progress, time.Since(began) < beforeKeepalive, "the gateway has shown a setting only after %v", time.Since(began))
			heal()
			end()
			c.heal()
		}
	})
}

func TestDeadSuccessorCanBeRemoved(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.insist(words("rebalance pause"))
		c.replace(c.of(identity.Node)[0])
		s := c.servers[len(c.servers)-1]
		c.await("the successor joins", c.ofNode(s, func(*api.Node) bool { return false }).err)
		s.cutPower()
		c.insist(words("rebalance resume"))
		c.await("the replacement names a remedy that works", ofDocument(c, api.OperationsPath, func(d *api.Operations) (any, bool) {
			return d.Operations, !strings.Contains(d.Operations[0].Message, fmt.Sprint("cancel operation ", d.Operations[0].ID))
		}).err)
		c.cancelReplacementBy(s)
		c.dismiss(s, words("remove %s --yes", s.id), true)
	})
}

// A cut link keeps a request whose command has failed. It must not take effect when the link returns.
func TestFailedCommandTakesNoEffectLater(t *testing.T) {
	play(t, 1, func(c *cluster) {
		heal := c.network.Isolate(c.of(identity.Coordinator)[0].ip)
		c.check(truth, c.kring("sideline", "n1").err() != nil, "a command succeeds without a coordinator")
		heal()
		c.heal()
		c.verify("that n1 is up", c.ofNode(c.server("n1"), func(n *api.Node) bool { return n.Label != "up" }))
	})
}

// All addresses in --join are out of date, and three parts of the network have long declared each other dead.
func TestMembersReuniteWithoutTheirJoinAddresses(t *testing.T) {
	play(t, 3, func(c *cluster) {
		recoveries().try(c, "new-addresses")
		c.heal()
		c.causes += 3
		inside := []*server{c.server("c1"), c.server("n1")}
		c.later = append(c.later, c.network.Isolate(c.server("n2").ip))
		for _, s := range inside {
			for _, other := range c.servers {
				if !slices.Contains(inside, other) {
					c.later = append(c.later, c.network.Cut(s.ip, other.ip), c.network.Cut(other.ip, s.ip))
				}
			}
		}
		c.sleep(45 * time.Second)
		cuts := c.later
		c.later = nil
		for _, s := range inside {
			c.later = append(c.later, c.network.Slow(s.ip, 100*time.Millisecond)) // applies in each direction
		}
		for _, heal := range cuts {
			heal()
		}
		c.await("gossip finds the distant node", c.ofNode(c.server("n1"), func(n *api.Node) bool {
			return n.Report == nil || !n.Report.GossipAlive
		}).err)
	})
}

func TestMembersRememberAGatewayBesideItsTwin(t *testing.T) {
	play(t, 1, func(c *cluster) {
		s := c.of(identity.Gateway)[0]
		twin, heal := s.newTwin(), c.network.Isolate(s.ip)
		c.sleep(2 * noticeWithin)
		twin.start()
		c.sleep(noticeWithin)
		heal()
		twin.kill()
		recoveries().try(c, "new-addresses")
	})
}

// The leader keeps dialing a machine without power. That must neither delay its stop nor count as an error of its disk.
func TestCoordinatorStopsBesideADeadOne(t *testing.T) {
	play(t, 3, func(c *cluster) {
		all := c.of(identity.Coordinator)
		powerOn := all[0].cutPower()
		c.sleep(noticeWithin)
		all[1].stop()
		all[2].stop()
		powerOn()
		for _, s := range all {
			s.start()
		}
	})
}

// Each answer with the cluster's clock takes too long for an exact time.
func TestWrongClockAtAStartExpiresNoKey(t *testing.T) {
	play(t, 1, func(c *cluster) {
		audit, s := c.writeLongTTLs(), c.server("n1")
		c.keepOneCopy() // so it stays a primary
		s.kill()
		defer raise(&s.clockAhead, int64(time.Hour))()
		defer c.network.Slow(s.ip, 300*time.Millisecond)()
		s.start()
		c.sleep(2 * noticeWithin)
		audit()
	})
}

func TestFirstNodeAloneDoesNotSetTheClock(t *testing.T) {
	play(t, 1, func(c *cluster) {
		nodes := c.of(identity.Node)
		for _, s := range nodes {
			s.kill()
		}
		c.later = append(c.later, raise(&nodes[0].clockAhead, int64(-time.Hour)))
		for _, s := range nodes {
			c.sleep(noticeWithin / 2)
			s.start()
		}
		c.heal()
		c.sleep(noticeWithin)
		c.check(truth, !c.warns(concern.Clock), "all wall clocks are right, and differ from the cluster's clock")
	})
}

// The node has the only copies of its partitions, so its twin cannot take its place.
func TestMovedNodeIsNoCopyOfItsEmptyTwin(t *testing.T) {
	play(t, 1, func(c *cluster) {
		s, leader := c.server("n1"), c.server("c1")
		c.keepOneCopy()
		leader.kill()
		s.kill()
		s.machine = &machine{ip: c.newAddress()}
		twin := s.newTwin()
		defer twin.kill()
		twin.start()
		s.start()
		leader.start()
		c.sleep(noticeWithin)
	})
}

func (c *cluster) keepOneCopy() {
	c.insist(words("replicas 1 --min-insync 1 --yes"))
	c.heal()
	c.causes += 3
}

// A client has lost its power between its connection and its first byte.
func TestMembersStopBesideASilentConnection(t *testing.T) {
	play(t, 1, func(c *cluster) {
		for id, ports := range map[string][]uint16{
			"c1": {grpcPort, raftPort, gossipPort}, "n1": {grpcPort, metricsPort}, "g1": {httpPort, redisPort},
		} {
			s := c.server(id)
			for _, port := range ports {
				need(ask(c.world, func(ctx context.Context) (net.Conn, error) { return system.Dial(ctx, s.address(port)) }))
			}
			c.sleep(time.Second / 10)
			s.stop()
			s.start()
			c.causes++
			c.heal()
		}
	})
}

// The coordinators refuse all heartbeats of the node, so it never gets the cluster's clock.
func TestNodeThatIsRemovedAtItsStartEnds(t *testing.T) {
	play(t, 1, func(c *cluster) {
		s := c.add(identity.Node)
		s.leaves = true
		heal := c.network.Slow(s.ip, 200*time.Millisecond)
		s.start()
		for need(c.node(s.id)) == nil {
			c.sleep(10 * time.Millisecond)
		}
		c.sleep(205 * time.Millisecond) // the answer to the registration has arrived, and that to the first heartbeat has not
		rejoin := c.network.Isolate(s.ip)
		c.insist(words("remove %s --yes --wait", s.id))
		c.sleep(time.Second)
		heal()
		rejoin()
		c.sleep(3 * noticeWithin)
		c.check(progress, s.run == nil, "%s is removed, and keeps running", s)
		c.retire(s)
	})
}

// The disks are not low, but have had no room for a copy. Until that is over, the dry run must say so, and predicts nothing.
func TestPredictionAfterFreedSpace(t *testing.T) {
	play(t, 1, func(c *cluster) {
		for _, s := range c.of(identity.Node) {
			s.leaveFree(300 * spaceUnit)
		}
		c.sleep(2 * noticeWithin)
		for _, s := range c.of(identity.Node) {
			s.disk.taken.Store(0)
		}
		calmOperations().try(c, "predicted-drain")
	})
}

// The leader is cut off, and sends its log to the new coordinator before it notices that. The next leader knows nothing of it,
// and must still accept that directory.
func TestLeaderFailsWhileItAddsACoordinator(t *testing.T) {
	play(t, 3, func(c *cluster) {
		old := c.of(identity.Coordinator)
		all := need(ask(c.world, c.rest.Members)).Coordinators
		leader := c.server(all[slices.IndexFunc(all, func(one api.Coordinator) bool { return one.Leader })].ID)
		next := c.addCoordinator()
		c.sleep(noticeWithin)
		for _, s := range old {
			if s != leader {
				c.later = append(c.later, c.network.Cut(leader.ip, s.ip))
			}
		}
		c.kring(words("coordinator add %s --timeout 5s --coordinator %s", next.id, leader.address(grpcPort))...)
		c.insist(words("coordinator add %s", next.id))
	})
}

// Commands ask the first coordinator first. If it is cut off, they must use the leader's view. Without a leader, its own view must do.
func TestCommandsLookBeyondACutCoordinator(t *testing.T) {
	play(t, 3, func(c *cluster) {
		all := c.of(identity.Coordinator)
		list := words("coordinators -o json --coordinator %s", strings.Join(addressesOf(all, "", grpcPort), ","))
		for i, leaders := range []int{1, 0} {
			c.later = append(c.later, c.split(func(s *server) bool { return s == all[i] }))
			c.sleep(2 * noticeWithin)
			shown := c.kring(list...).output
			c.check(truth, strings.Contains(shown, `"c3"`) && strings.Count(shown, `"leader": true`) == leaders, "with %d leaders: %s", leaders, shown)
		}
	})
}

// A client has overwritten a value, so only a stray copy has that version. Its damage ends with the deletion of that copy.
func TestCheckWaitsForAStrayValue(t *testing.T) {
	play(t, 1, func(c *cluster) {
		overwrite := func() {
			for i := range hotKeys {
				c.writeHot(i)
			}
		}
		overwrite()
		c.replace(c.server(c.write(hotTag, "").Node)) // a snapshot creates value files
		c.heal()
		s := c.servers[len(c.servers)-1]
		c.insist(words("drain %s --wait", s.id))
		overwrite()
		for range 4 {
			must(s.files.Remove(flipBit(s.files, ".val", c.random))) // a check reads the values of a stray copy only if their file is gone
		}
		r := c.kring("check", "--wait")
		c.check(progress, r.err() == nil, "kring check fails: %s", r.output)
		c.check(progress, c.logs.take(s.id)["damaged data cannot be repaired now; the node continues, and tries again"] > 0, "%s has found no damage", s)
	})
}
