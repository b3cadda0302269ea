package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/proto/kverr"
)

// This release has no rules for a cluster below clusterlevel.Floor: its commands and partition maps have fields that
// older members would ignore, or stop at. So its leader makes no other decision before it has raised such a cluster to
// the floor, and it raises it only once no older member runs. Until then, the old release can open every directory.

// ensureFloor reports whether the leader may decide. It raises a lower level to the floor as soon as that is safe.
func (l *leader) ensureFloor(now time.Time) (bool, error) {
	t := l.mapFeed.table()
	if t.Settings.Level >= clusterlevel.Floor {
		return true, nil
	}
	if err := checkNoMemberBelowFloor(l.Coordinator, now); err != nil {
		return false, err
	}
	if t.Settings.ClusterID == "" {
		return true, nil // a new cluster begins at the floor
	}
	if now.Sub(l.leadingSince) < firstHeartbeatsTimeout {
		return false, nil // a running member may not have been seen yet
	}
	if err := rollbackError(l.rollbackDetector.Result()); err != nil {
		return false, err
	}
	if _, err := l.proposeIdempotent("raise_level", state.RaiseLevelTo(clusterlevel.Floor)); err != nil {
		return false, err
	}
	l.cfg.Logger.Info("raised the cluster level", "from", t.Settings.Level, "to", clusterlevel.Floor)
	return true, nil
}

// checkNoMemberBelowFloor returns an error if the cluster is below the floor, and running members keep it there.
// Members that are down do not count: they are refused when they return.
func checkNoMemberBelowFloor(c *Coordinator, now time.Time) error {
	t := c.mapFeed.table()
	if t.Settings.Level >= clusterlevel.Floor {
		return nil
	}
	var old []string
	add := func(role gossip.Role, id string, newest uint32) {
		if newest < clusterlevel.Floor {
			old = append(old, role.String()+" "+id)
		}
	}
	for _, m := range c.gossipMembers() {
		if m.Alive && !m.Leaving {
			add(m.Role, m.ID, m.NewestLevel)
		}
	}
	for i := range t.Members { // a firewall may block gossip
		if b, ok := c.heartbeats.lastHeartbeat(&t.Members[i]); ok && now.Sub(b.receivedAt) < c.cfg.HungAfter {
			add(gossip.RoleNode, string(t.Members[i].Node), b.maxSupportedLevel)
		}
	}
	if len(old) == 0 {
		return nil
	}
	slices.Sort(old)
	return fmt.Errorf("these members run a release before %s: %s. %s", clusterlevel.FloorRelease,
		abbreviateReasons(slices.Compact(old)), clusterlevel.UpgradeAdvice)
}

// checkAtFloor refuses a decision until the leader has raised the cluster to the floor.
func checkAtFloor(c *Coordinator) error {
	if c.mapFeed.table().Settings.Level >= clusterlevel.Floor {
		return nil
	}
	reason := errors.Join(checkNoMemberBelowFloor(c, time.Now()), rollbackError(c.rollbackDetector.Result()))
	if reason == nil {
		return kverr.Retry(kverr.Unavailable, leaderTickInterval, "the leader is about to raise the cluster level")
	}
	return kverr.Retry(kverr.Unavailable, time.Second, reason.Error())
}

// logMembersBelowFloor logs why this coordinator is not ready, until the cluster is at the floor or ctx ends. A leader
// of an old release would never say that.
func logMembersBelowFloor(ctx context.Context, c *Coordinator) {
	members := c.cfg.Gossip.Subscribe()
	defer members.Close()
	for logged := ""; ; {
		t, changed := c.mapFeed.watchTable()
		if t.Settings.Level >= clusterlevel.Floor {
			return
		}
		if err := checkNoMemberBelowFloor(c, time.Now()); err != nil && err.Error() != logged {
			logged = err.Error()
			c.cfg.Logger.Error("this coordinator is not ready", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-members.C:
		case <-changed:
		}
	}
}
