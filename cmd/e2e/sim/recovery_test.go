//go:build sim

package sim

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
)

// recoveries lose nothing that was acknowledged. Each follows the steps of docs/operations.md or docs/troubleshooting.md.
func recoveries() acts {
	return acts{"recovery", map[string]act{
		"blackout": blackout, "new-addresses": newAddresses, "new-disk": newDisk, "rolling-restart": rollingRestart,
		"replace-coordinator":  replaceCoordinator,
		"restore-coordinators": func(c *cluster, begun func()) { c.loseCoordinators(begun, true) },
		"rebuild-coordinators": func(c *cluster, begun func()) { c.loseCoordinators(begun, false) },
	}}
}

// soon waits for a part of a storm.
func (c *cluster) soon() { c.sleep(c.between(0, 6*time.Second)) }

func blackout(c *cluster, begun func()) {
	c.soon()
	servers := c.of(anyRole...)
	defer c.hold(servers...)()
	begun()
	c.restartTogether(servers)
}

// restartTogether cuts the power of the servers. They return in any order.
func (c *cluster) restartTogether(servers []*server) {
	var back []func()
	for _, s := range servers {
		powerOn := s.cutPower()
		back = append(back, c.beside(func() {
			c.sleep(c.between(time.Second, 3*time.Second))
			powerOn()
			s.restart()
		}))
	}
	for _, wait := range back {
		wait()
	}
}

// newAddresses restarts all coordinators and nodes at other addresses, as a container platform may. Their --join is out of date, so only
// the remembered address of a gateway leads to the others.
func newAddresses(c *cluster, begun func()) {
	defer c.alone()()
	if slices.ContainsFunc(c.of(identity.Coordinator), (*server).isIsolatedAfterRestore) {
		return
	}
	defer c.hold(c.of(anyRole...)...)()
	begun()
	servers := c.of(withDisk...)
	for _, s := range servers {
		s.kill()
		s.machine = &machine{ip: c.newAddress()}
	}
	for _, s := range servers {
		c.sleep(c.between(0, 300*time.Millisecond))
		s.start()
	}
	c.await("the members find each other at their new addresses", func() error {
		_, err := c.node("")
		return err
	})
	c.updateJoin()
	for _, s := range c.of(identity.Node) {
		if c.fragile { // a node without a readable directory trusts only its --join, and its log says so
			s.kill()
			s.start()
		}
	}
}

// isIsolatedAfterRestore reports whether a coordinator has only just been restored, and has met no node or gateway in gossip. Those call it every 5 s.
func (s *server) isIsolatedAfterRestore() bool {
	c := s.cluster
	remembered, err := os.ReadFile(filepath.Join(s.dir, "gossip-addresses"))
	met := err == nil && slices.ContainsFunc(c.of(identity.Node, identity.Gateway), func(other *server) bool {
		return slices.Contains(strings.Fields(string(remembered)), other.address(gossipPort))
	})
	return !met && c.eventsLost && !s.calmFor(noticeWithin)
}

func newDisk(c *cluster, begun func()) {
	c.soon()
	s, release := c.take(identity.Node)
	if s == nil {
		return
	}
	defer release()
	if !c.mayLoseData() || s.leaves {
		return
	}
	begun()
	c.say("  of %s", s)
	c.fragile, s.emptied = true, true
	s.kill()
	c.last()
	c.refill(s)
}

// refill starts a node with an empty disk. The cluster refuses it while a partition has no other live copy, and its supervisor repeats.
func (c *cluster) refill(s *server) {
	s.emptyDisk()
	s.mayEnd++
	s.restart()
	end := s.trouble()
	c.afterHealing = append(c.afterHealing, func() { s.mayEnd--; end() })
}

func rollingRestart(c *cluster, begun func()) {
	begun()
	for _, s := range c.of(pick(c.world, anyRole...)) {
		release := c.hold(s)
		s.stop()
		s.restart()
		release()
		c.sleep(c.between(0, 2*time.Second))
	}
}

// alone keeps the operators from other commands, until end is called.
func (c *cluster) alone() (end func()) {
	c.recovering = true
	for c.operators > 0 {
		c.sleep(100 * time.Millisecond)
	}
	return func() { c.recovering = false }
}

// addCoordinator starts a coordinator with an empty directory.
func (c *cluster) addCoordinator() *server {
	s := c.add(identity.Coordinator)
	s.joins = true
	s.start()
	return s
}

func replaceCoordinator(c *cluster, begun func()) {
	c.soon()
	old, release := c.take(identity.Coordinator)
	if old == nil {
		return
	}
	defer release()
	begun()
	if len(c.of(identity.Coordinator)) >= 3 && c.chance(50) { // its disk is lost
		old.cutPower()
	}
	next := c.addCoordinator()
	defer c.hold(next)()
	old.mayEnd++
	c.insist(words("coordinator replace %s %s", old.id, next.id))
	c.retire(old)
	c.updateJoin()
	// The manual leaves --join for the next start. But a member that has not yet reached any other finds the cluster only through it.
	for _, s := range c.servers {
		if len(c.join) == 1 && s != next {
			c.later = slices.Insert(c.later, 0, func() { s.kill(); s.restart() }) // before the wait for a join
		}
	}
}

// loseCoordinators loses the disks of all coordinators, and creates the first one from a backup or from the nodes.
func (c *cluster) loseCoordinators(begun func(), fromBackup bool) {
	defer c.alone()()
	begun()
	c.fragile = true // all nodes must report their configurations
	file := filepath.Join(c.dir, fmt.Sprint("coordinators-", c.random.Uint32()))
	if fromBackup {
		c.insist(words("coordinator backup %s", file))
	}
	if c.chance(70) { // the backup lacks this
		defaultTTL(c, func() {})
	}
	c.history.restored.Store(true)
	c.afterHealing = append(c.afterHealing, func() {
		c.history.resetsUntil.Store(time.Now().Add(noticeWithin).UnixNano())
		c.history.restored.Store(false)
	})
	old := c.of(identity.Coordinator)
	first, release := old[0], c.hold(old...)
	defer release()
	for _, s := range old[1:] {
		c.retire(s)
	}
	first.kill()
	first.emptyDisk()
	if nodes := c.of(identity.Node); c.chance(50) {
		release := c.hold(nodes...)
		c.restartTogether(nodes)
		release()
	}
	where := words("--id %s --data %s --raft %s", first.id, first.dir, first.address(raftPort))
	if fromBackup {
		c.insist(slices.Concat(words("coordinator restore %s", file), where))
	} else {
		nodes := strings.Join(addressesOf(c.of(identity.Node), "", grpcPort), ",")
		c.insist(slices.Concat(words("coordinator rebuild --yes --nodes %s", nodes), where))
	}
	c.updateJoin()
	first.start()
	for range old[1:] {
		next := c.addCoordinator()
		c.insist(words("coordinator add %s", next.id))
	}
	c.updateJoin()
	restoring := first.trouble() // until all nodes have answered, the coordinators send no partition map
	c.later = append(c.later, c.beside(func() {
		defer restoring()
		c.await("the restore ends", ofDocument(c, api.ClusterPath, func(d *api.Cluster) (any, bool) { return d.WaitingFor, !d.Formed }).err)
	}))
	// The table in docs/troubleshooting.md lists what is lost.
	c.eventsLost = true
	maps.DeleteFunc(c.claims, func(name string, _ claim) bool {
		return !fromBackup && (name == "the limits" || strings.HasPrefix(name, "the weight") || strings.HasPrefix(name, "the zone"))
	})
}
