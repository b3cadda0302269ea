package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// A planned handover, which testdata/5-handover.txt shows message by message:
//
//  1. The answer to a heartbeat names the successor. The node passes that on as a Release.
//  2. The primary admits no more requests, and waits until all logged entries are committed and answered. Meanwhile it ends
//     the near leases that it has granted.
//  3. It asks the coordinators for a configuration with the new primary, marked as Released.
//  4. The successor learns the decision, replicates a no-op and opens. It waits for no lease.

// closing is a handover in progress. The partition admits no requests until the handover is decided, or until
// reopenAfter has passed. This state is kept only in memory. That is sufficient, because a restarted primary does not
// resume its epoch (rule 6).
type closing struct {
	to       ring.Replica
	since    Time
	stuck    bool // this disk hangs, so the handover does not wait for logged entries
	aside    bool // this node is sidelined, so it does not wait either. Retries of their requests find them at the successor
	reopened bool
}

// reopenAfter is how long a partition stays closed if no coordinator decides on its handover.
const reopenAfter = time.Second

// isClosed reports whether p admits nothing because it is being handed over.
func (p *partition) isClosed() bool { return p.closing != nil && !p.closing.reopened }

// reopen lets p serve again in its epoch if its handover was not decided in time. The coordinators may be unreachable
// for long. The handover may still be decided, and then the successor waits for no lease. So p uses no lease from now
// on (leaseHolds). Reads wait for a barrier, as always without a lease. Writes wait for every in-sync member, including
// the successor.
func (c *Core) reopen(p *partition) {
	if cl := p.closing; cl == nil || cl.reopened || cl.stuck || c.leaving || c.now-cl.since < Time(reopenAfter) {
		return
	}
	p.closing.reopened = true
	c.retryHeld(p)
}

// release begins a handover if a replica can take the partition.
func (c *Core) release(ev *Release) {
	p := c.partitions[ev.Partition]
	if p == nil || p.role != rolePrimary || p.config.Epoch != ev.Epoch || p.closing != nil {
		return
	}
	to := ev.To
	if to.IsZero() {
		to = c.heir(p)
	}
	if !c.canTake(p, to) {
		return
	}
	c.close(p, to, false)
	c.wish(p)
}

func (c *Core) close(p *partition, to ring.Replica, stuck bool) {
	p.closing = &closing{to: to, since: c.now, stuck: stuck}
	p.asked = nil // the handover is a new request, which ask outputs at once
	c.changed(p)
	c.activate(p)
}

// canTake reports whether r could become p's primary at once. A node that is stopping would only hand p back.
func (c *Core) canTake(p *partition, r ring.Replica) bool {
	for i := range p.members {
		if m := &p.members[i]; m.peer.replica == r {
			return p.config.IsInSync(r) && c.usable(m.peer) && m.knows && !m.peer.leaving
		}
	}
	return false
}

// heir returns the in-sync replica that should take p, or zero if there is none. Only replicas that answer are considered.
// The best rank comes first, and then the longest acked log. Among equals, it is the one that was handed the fewest
// partitions so far.
func (c *Core) heir(p *partition) ring.Replica {
	return c.heirAmong(p, func(*member) bool { return true })
}

// heirAmong is heir for the members that are fit.
func (c *Core) heirAmong(p *partition, fit func(*member) bool) ring.Replica {
	var best *member
	for i := range p.members {
		m := &p.members[i]
		if !fit(m) || !c.canTake(p, m.peer.replica) {
			continue
		}
		if best == nil || cmp.Or(c.rankOf(m)-c.rankOf(best), cmp.Compare(best.match, m.match), m.peer.given-best.peer.given) < 0 {
			best = m
		}
	}
	if best == nil {
		return ring.Replica{}
	}
	best.peer.given++
	return best.peer.replica
}

func (c *Core) rankOf(m *member) int {
	return c.standings.Settings.PrimaryRank(m.peer.standing.Standing(), m.peer.standing.Zone)
}

// wishClosing requests the handover once everything logged is committed and answered. If that is not decided in time,
// it requests a new epoch with the same members, in which the partition has leases again. At most one of the two is
// decided. Reopening alone cancels nothing, because the request may still wait for a thin link. If a member holds up
// commits meanwhile, wishClosing first requests its removal.
func (c *Core) wishClosing(p *partition) (desired ring.Partition, reason string) {
	if c.hindered(p) && p.committed < p.last && !p.closing.stuck {
		if desired, reason = c.wishMembers(p); reason != "" {
			return desired, reason
		}
	}
	desired = p.config.Clone()
	desired.Released = false
	switch {
	case p.closing.reopened && !c.canTake(p, p.closing.to) || c.now-p.closing.since >= Time(askPatience):
		return desired, fmt.Sprintf("%s did not take over", p.closing.to.Node)
	case p.applied < p.last && !p.closing.stuck && !p.closing.aside:
		return desired, ""
	case c.nearUntil(p) != 0: // rule 39
		c.tickAt(c.nearUntil(p))
		return desired, ""
	}
	desired.Primary, desired.Released = p.closing.to, true
	if (c.leaving || p.closing.stuck || p.closing.aside && c.canSpare(p, &p.config, &c.own, c.inDoubt)) && c.mayShrink(p) {
		desired = demoted(desired, c.cfg.Self)
	}
	if p.closing.stuck {
		return desired, "its disk syncs nothing"
	}
	return desired, "planned handover"
}

// hasAsked reports whether config may be what this node has requested: to hand p over, or to remove this node from the
// in-sync set. The new primary may not know of the decision yet. The coordinators report it too, but later. The
// decision reaches most of them, and so their watchers, only with their next message to each other. Until that report,
// no node would serve p, or commits would wait for acks that do not come.
func (p *partition) hasAsked(config *ring.Partition) bool {
	return p.asked != nil && config.Epoch == p.config.Epoch.Next()
}

// toldOf processes a decided configuration that comes from the replica that requested it. That replica sends it at
// once, before its own promise is durable. It only passes on the coordinators' decision, and promises nothing. Every
// later step in that epoch needs durable promises from the receiver and from all in-sync replicas. So restored
// coordinators that ask all nodes still learn of the epoch (rule 23).
//
// A restarted node waits for the coordinators instead. The sender may not know that an operator has dropped the node's
// copy since. The node would then be the primary of a copy that is no longer part of the cluster. If it was alone in
// the in-sync set, it would even serve alone (rule 26).
func (c *Core) toldOf(config *ring.Partition) {
	if p := c.partitions[config.ID]; config.Primary == c.cfg.Self && p != nil && !p.restarted {
		c.configure(config)
	}
}

// leave begins the clean stop of the node; see Leave.
func (c *Core) leave() {
	c.leaving = true
	for _, q := range c.order {
		q.nextBeacon = c.now
		c.beaconIfDue(q)
	}
	c.leaveNext()
}

// A leaving node hands its partitions over in groups. During its handover, a partition takes no requests until the
// change is decided and the successor has opened. Both take longer if more partitions are handed over at once.
const (
	leastLeavingAtOnce = 32
	leavingTurns       = 16                     // about so many groups, if they are larger than leastLeavingAtOnce
	leavingSlow        = 200 * time.Millisecond // after this time, the next handovers no longer wait for this one
)

// leaveNext does the next steps of leaving. It closes the next group of partitions of which this node is the primary.
// When there is no handover left to wait for, it requests to leave the in-sync sets of the other partitions.
func (c *Core) leaveNext() {
	var open []*partition
	led, closing := 0, 0
	for _, p := range c.all {
		if p.role != roleNone {
			c.activate(p)
		}
		switch {
		case !p.isPrimary():
			continue
		case p.closing == nil && p.role == rolePrimary:
			open = append(open, p)
		case p.closing != nil && c.now-p.closing.since < Time(leavingSlow):
			closing++
		}
		led++
	}
	atOnce := max(leastLeavingAtOnce, (led+leavingTurns-1)/leavingTurns)
	if c.leavingAtOnce == 0 {
		c.leavingAtOnce = atOnce // set once, so that groups do not shrink with the number of remaining partitions
	}
	for _, p := range open {
		if closing >= c.leavingAtOnce {
			return
		}
		if to := c.heir(p); !to.IsZero() {
			c.close(p, to, false)
			c.wish(p)
			closing++
		}
	}
	c.handedOver = closing == 0
	if !c.handedOver {
		return
	}
	for _, p := range c.all {
		if p.role == roleFollower {
			c.wish(p)
		}
	}
}

// Left reports whether a leaving node has nothing left to wait for. Then no other replica could take over a partition
// from it, and no in-sync set could do without it, also not with a sidelined copy.
func (c *Core) Left() bool {
	if !c.leaving {
		return false
	}
	for _, p := range c.all {
		switch {
		case p.isPrimary():
			for i := range p.members {
				if c.canTake(p, p.members[i].peer.replica) {
					return false
				}
			}
		case p.role == roleFollower && (c.mayShrink(p) || c.awaitsSidelinedCopy(p)):
			return false
		}
	}
	return true
}

// awaitsSidelinedCopy reports whether p has a sidelined joiner that can take this node's place in the in-sync set.
func (c *Core) awaitsSidelinedCopy(p *partition) bool {
	return p.config.IsInSync(c.cfg.Self) && len(p.config.InSync) >= c.cfg.MinInSync && slices.ContainsFunc(p.config.Joining, c.standings.StandsBy)
}

// idlesAsJoiner reports whether this node is a joiner of p and about to stop. It then answers nothing. Otherwise the
// primary would add it again to the set that it has just left.
func (c *Core) idlesAsJoiner(p *partition) bool {
	return c.leaving && p.config.IsJoining(c.cfg.Self)
}
