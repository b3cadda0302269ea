//go:build sim

package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/concern"
)

// namedFaults last until the status names them and their member. The cluster must be whole.
func namedFaults() acts {
	return acts{"fault", atRest(map[string]act{
		"named-clock": namedClock, "named-full-disk": namedFullDisk, "named-coordinator": namedCoordinator, "named-detour": namedDetour,
	})}
}

// awaitConcern waits until the status has one of these concerns about s. It may have them about no other member.
func (c *cluster) awaitConcern(s *server, kinds ...concern.Kind) {
	c.say("  of %s", s)
	member, began := fmt.Sprint(s.role, " ", s.id), time.Now()
	c.await(fmt.Sprint("the status has ", kinds, " for ", member), ofDocument(c, api.ClusterPath, func(d *api.Cluster) (any, bool) {
		found := concernsOf(d, kinds...)
		return d.Concerns, len(found) == 0 || slices.ContainsFunc(found, func(one api.Concern) bool { return one.Member != member })
	}).err)
	c.check(truth, time.Since(began) < 3*noticeWithin, "the status has named %v only after %v", kinds, time.Since(began))
}

func concernsOf(d *api.Cluster, kinds ...concern.Kind) []api.Concern {
	return slices.DeleteFunc(slices.Clone(d.Concerns), func(one api.Concern) bool { return !slices.Contains(kinds, concern.Kind(one.Kind)) })
}

// awaitNoWarning waits until the warnings have ended with their faults. Problems have ended when the cluster is healthy.
func (c *cluster) awaitNoWarning() {
	c.await("the warnings end", ofDocument(c, api.ClusterPath, func(d *api.Cluster) (any, bool) {
		left := concernsOf(d, concern.DiskLow, concern.Quarantine, concern.Clock, concern.Slow, concern.Overload, concern.ReadOnly,
			concern.MovesOutrun, concern.Detour, concern.Clash, concern.StopWaits, concern.StreamStopped)
		return left, len(left) > 0
	}).err)
}

func namedClock(c *cluster, begun func()) {
	if c.trueClocks {
		return
	}
	s, release := c.take(anyRole...)
	defer release()
	begun()
	defer raise(&s.clockAhead, int64(pick(c.world, -time.Hour, time.Hour)))()
	c.awaitConcern(s, concern.Clock)
}

func namedFullDisk(c *cluster, begun func()) {
	s, release := c.take(identity.Node)
	defer release()
	begun()
	s.leaveFree(40 * spaceUnit)
	defer s.disk.taken.Store(0)
	c.awaitConcern(s, concern.DiskFull, concern.DiskLow)
	if c.replicas == 3 {
		c.writeWithin(noticeWithin, "beside the full disk of "+s.id)
	}
}

func namedCoordinator(c *cluster, begun func()) {
	if len(c.of(identity.Coordinator)) < 3 {
		return
	}
	s, release := c.take(identity.Coordinator)
	defer release()
	begun()
	defer s.restart()
	defer s.cutPower()()
	c.awaitConcern(s, concern.CoordinatorDown)
}

// namedDetour cuts a gateway from a primary. Its writes must take another path.
func namedDetour(c *cluster, begun func()) {
	gateway, s := c.of(identity.Gateway)[0], c.server(c.write(aimedPrefix+"0", "").Node)
	defer c.hold(gateway, s)()
	begun()
	c.say("  to %s", s)
	defer c.network.Cut(gateway.ip, s.ip)()
	c.writeWithin(2*noticeWithin, "behind a cut link")
	c.awaitConcern(gateway, concern.Detour)
}

func TestNamedFaults(t *testing.T) {
	play(t, 3, func(c *cluster) {
		namedFaults().tryAll(c)
		c.awaitNoWarning()
	})
}
