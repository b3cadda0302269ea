//go:build sim

package sim

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
)

var (
	anyRole  = []identity.Role{identity.Coordinator, identity.Node, identity.Gateway}
	withDisk = []identity.Role{identity.Coordinator, identity.Node}
)

// faultActs are the faults that docs/reference/faults.md says a cluster survives without an operator.
func faultActs() acts {
	return acts{"fault", map[string]act{
		"kill":      ending(func(s *server) func() { s.kill(); return func() {} }),
		"power-cut": ending((*server).cutPower),
		"stop":      ending(func(s *server) func() { s.stop(); return func() {} }),
		"pause":     pauseProcess,
		"flip-bit":  flipBitOfNode,
		"twin":      startTwin,
		"cut":       cutLink,
		"cut-zone":  cutZone,
		"isolate":   lasting(anyRole, func(s *server) func() { return s.cluster.network.Isolate(s.ip) }),
		"reset":     lasting(anyRole, func(s *server) func() { s.cluster.network.Reset(s.ip); return func() {} }),
		"slow-link": lasting(anyRole, func(s *server) func() {
			return s.cluster.network.Slow(s.ip, s.cluster.between(5*time.Millisecond, 200*time.Millisecond))
		}),
		"wrong-clock": setClockWrong,
		"slow-disk": lasting(withDisk, func(s *server) func() {
			by := int64(s.cluster.between(20*time.Millisecond, 300*time.Millisecond))
			return raise(&s.disk.slowBy, by)
		}),
		"hung-disk":    brokenDisk(func(d *disk, broken bool) { d.hangs.Store(broken) }),
		"failing-disk": brokenDisk(func(d *disk, broken bool) { d.fails.Store(broken) }),
		"full-disk":    fillDisk,
	}}
}

// raise adds to a figure of a machine, until end is called. The member may have another machine by then.
func raise(figure *atomic.Int64, by int64) (end func()) {
	figure.Add(by)
	return func() { figure.Add(-by) }
}

// last waits while a fault lasts. Some faults end before the cluster reacts, and some outlast its short timeouts.
func (c *cluster) last() {
	c.sleep(c.between(0, pick(c.world, time.Second, 2*time.Second, 4*time.Second, 4*time.Second, 14*time.Second)))
}

// lasting returns a fault that may overlap with any other of the same machine.
func lasting(roles []identity.Role, begin func(*server) (end func())) act {
	return func(c *cluster, begun func()) {
		s := pick(c.world, c.of(roles...)...)
		begun()
		c.say("  of %s", s)
		defer s.trouble()()
		defer begin(s)()
		c.last()
		c.say("  a fault of %s ends", s)
	}
}

// controlling returns a fault that needs a member's process or disk for itself.
func controlling(roles []identity.Role, strike func(*server)) act {
	return func(c *cluster, begun func()) {
		s, release := c.take(roles...)
		if s == nil {
			return
		}
		defer release()
		begun()
		c.say("  of %s", s)
		strike(s)
		c.say("  a fault of %s ends", s)
	}
}

func ending(end func(*server) (beforeStart func())) act {
	return controlling(anyRole, func(s *server) {
		beforeStart := end(s)
		s.cluster.last()
		beforeStart()
		s.restart()
	})
}

// restart starts the member, unless the operator has retired its machine.
func (s *server) restart() {
	if s.cluster.server(s.id) == s {
		s.start()
	}
}

// setClockWrong keeps to one machine at a time. If all nodes restart, two wrong clocks can decide the cluster's clock.
func setClockWrong(c *cluster, begun func()) {
	if c.trueClocks || slices.ContainsFunc(c.servers, func(s *server) bool { return s.clockAhead.Load() != 0 }) {
		return
	}
	lasting(anyRole, func(s *server) func() {
		return raise(&s.clockAhead, int64(pick(c.world, -time.Hour, -3*time.Second, 3*time.Second, time.Hour)))
	})(c, begun)
}

func pauseProcess(c *cluster, begun func()) {
	controlling(anyRole, func(s *server) {
		if s.run != nil {
			defer s.run.pause()()
		}
		c.last()
	})(c, begun)
}

func brokenDisk(set func(d *disk, broken bool)) act {
	return controlling(withDisk, func(s *server) {
		s.mayEnd++
		set(&s.disk, true)
		s.cluster.last()
		set(&s.disk, false)
		s.cluster.beside(func() { // a node gives its disk some seconds before it ends
			defer s.trouble()()
			s.cluster.sleep(12 * time.Second)
			s.mayEnd--
		})
	})
}

// fillDisk leaves free space on either side of the limits in docs/troubleshooting.md.
func fillDisk(c *cluster, begun func()) {
	controlling([]identity.Role{identity.Node}, func(s *server) {
		s.leaveFree(pick[int64](c.world, 300, 200, 100, 40) * spaceUnit)
		c.last()
		s.disk.taken.Store(0)
	})(c, begun)
}

func cutLink(c *cluster, begun func()) {
	from, to := pick(c.world, c.of(anyRole...)...), pick(c.world, c.of(anyRole...)...)
	if from == to {
		return
	}
	begun()
	defer from.trouble()()
	defer to.trouble()()
	defer c.network.Cut(from.ip, to.ip)()
	both := c.chance(50)
	if both {
		defer c.network.Cut(to.ip, from.ip)()
	}
	c.say("  from %s to %s; both directions: %t", from, to, both)
	c.last()
	c.say("  the cut from %s to %s ends", from, to)
}

// cutZone splits the network in two. Without zones, each machine is on a random side.
func cutZone(c *cluster, begun func()) {
	begun()
	zone := pick(c.world, c.servers...).zone
	defer c.split(func(s *server) bool { return s.zone == zone && (zone != "" || c.chance(35)) })()
	c.last()
}

// split cuts all links between the machines inside and the others, until heal is called.
func (c *cluster) split(isInside func(*server) bool) (heal func()) {
	inside := slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return !isInside(s) })
	var ends []func()
	for _, s := range c.servers {
		ends = append(ends, s.trouble())
		for _, other := range c.servers {
			if slices.Contains(inside, s) != slices.Contains(inside, other) {
				ends = append(ends, c.network.Cut(s.ip, other.ip))
			}
		}
	}
	c.say("  around %v", inside)
	return func() {
		c.say("  the cut around %v ends", inside)
		for _, end := range ends {
			end()
		}
	}
}

// mayLoseData reports whether one disk may lose data now. Each acknowledged write is then on another disk too.
func (c *cluster) mayLoseData() bool { return !c.fragile && c.shape.MinInSync >= 2 }

// flipBitOfNode prefers a node that drains: its damaged copies may be stray ones, which get no more entries.
func flipBitOfNode(c *cluster, begun func()) {
	s := pick(c.world, c.of(identity.Node)...)
	if drains := pick(c.world, c.draining()...); drains != nil {
		s = drains
	}
	if c.mayLoseData() {
		c.damage(s, pick(c.world, ".sst", ".sst", ".log", ".val"), begun)
	}
}

func (c *cluster) damage(s *server, ending string, begun func()) {
	if name := flipBit(s.files, ending, c.random); name != "" {
		begun()
		c.say("  in %s of %s", name, s)
		c.fragile, c.damaged, c.everDamaged, s.flipped = true, true, true, true
		c.history.recordLoss(s.String(), allPartitions)
		c.afterHealing = append(c.afterHealing, s.trouble())
	}
}

// startTwin runs a second process as a node or a gateway, with an empty directory, as after a mistake with settings. Half of the time,
// the member has just returned from a cut. If other faults silence the node, its twin takes over, and its own directory is outdated.
func startTwin(c *cluster, begun func()) {
	roles := []identity.Role{identity.Gateway}
	if c.mayLoseData() {
		roles = append(roles, identity.Node)
	}
	controlling(roles, func(s *server) {
		if s.arrives {
			return
		}
		twin := s.newTwin()
		if s.role == identity.Node {
			c.fragile, s.emptied = true, true
		}
		if c.chance(50) {
			c.causes++ // the cut is a fault of its own
			heal := c.network.Isolate(s.ip)
			c.sleep(c.between(2*time.Second, 5*time.Second))
			heal()
			c.sleep(c.between(0, 2*time.Second))
		}
		twin.start()
		c.checkClash(s, twin)
		twin.kill()
	})(c, begun)
}

func (s *server) newTwin() *server {
	twin := &server{machine: &machine{ip: s.cluster.newAddress()}, cluster: s.cluster, id: s.id, role: s.role, zone: s.zone, mayEnd: 1}
	twin.emptyDisk()
	s.twinned = true
	return twin
}
