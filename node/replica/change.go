package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// Timing of requests to the coordinators.
const (
	askEvery    = time.Second            // until the same request is repeated, if nothing was decided
	askApart    = 100 * time.Millisecond // until a different request in the same epoch
	askPatience = 3 * time.Second        // after that, clients' requests no longer wait for the decision
)

// asked is the last change that this node has requested from the coordinators in this epoch. Every change requested in
// the epoch may still be decided, but only one of them, because each is a compare-and-set on the epoch. So a requested
// addition counts until the epoch moves (member.inSync), and a removal counts only once it is decided (rules 1 and 2).
type asked struct {
	desired ring.Partition
	first   Time // when the first change in this epoch was requested
	at      Time
}

// wish requests from the coordinators the change that p needs, if any. It also determines whether clients' requests may
// wait for it. In an epoch that this node might forget and begin again as primary, it requests nothing (rule 6).
// Otherwise a forgotten request could be decided after the log has continued without regard to it.
func (c *Core) wish(p *partition) {
	p.blocked = c.blockedBy(p)
	if !c.canAck(p) || p.restarted {
		return
	}
	var desired ring.Partition
	var reason string
	switch {
	case p.asksEnds:
		desired, reason = c.wishEnds(p)
	case p.isPrimary() && (p.closing != nil || c.giveAway(p)):
		desired, reason = c.wishClosing(p)
	case p.isPrimary():
		desired, reason = c.wishMembers(p)
	case c.handedOver && p.role == roleFollower && c.mayShrink(p):
		desired, reason = demoted(p.config.Clone(), c.cfg.Self), "the node is stopping"
	}
	if reason != "" {
		c.ask(p, desired, reason)
	}
	c.revokeNearLeases(p)
}

// ask outputs the request for a change, unless the last request was too recent.
func (c *Core) ask(p *partition, desired ring.Partition, reason string) {
	desired.Released = desired.Released && p.closing != nil
	switch a := p.asked; {
	case a == nil:
		p.asked = &asked{desired: desired, first: c.now, at: c.now}
	case sameMembers(&a.desired, &desired) && c.now-a.at < Time(askEvery), c.now-a.at < Time(askApart):
		return
	default:
		a.desired, a.at = desired, c.now
	}
	for i := range p.members {
		m := &p.members[i]
		m.inSync = m.inSync || desired.IsInSync(m.peer.replica)
	}
	c.Out.Changes = append(c.Out.Changes, ChangeRequest{
		Expected: p.config.Epoch, Desired: desired.Clone(), Reason: reason, CanWait: ring.CanWait(&p.config, &desired, c.cfg.MinInSync),
	})
	c.activate(p)
}

func sameMembers(a, b *ring.Partition) bool {
	return a.Primary == b.Primary && slices.Equal(a.InSync, b.InSync) && slices.Equal(a.Joining, b.Joining)
}

// wishMembers adds joiners that have caught up, and demotes in-sync members that hold up commits, as long as the set
// stays large enough. If a joiner has fallen silent since its addition was requested, the primary does not wait for it.
// A new epoch with the same members cancels the addition.
func (c *Core) wishMembers(p *partition) (desired ring.Partition, reason string) {
	desired = p.config.Clone()
	desired.Released = false
	for i := range p.members {
		m := &p.members[i]
		if p.config.IsInSync(m.peer.replica) || c.hinders(m.peer) || !m.inSync && !c.mayAdd(p, m) {
			continue
		}
		if c.admit(p, &desired, m.peer.replica) {
			reason = fmt.Sprintf("%s has caught up", m.peer.replica.Node)
		}
	}
	// Lost disks are removed first. They no longer hold a copy, so the size of the set must not depend on them.
	for _, lost := range [...]bool{true, false} {
		for i := range p.members {
			m := &p.members[i]
			r := m.peer.replica
			switch {
			case !m.inSync || !c.holdsUp(m) || p.lost(m.peer) != lost:
			case !p.config.IsInSync(r) && reason == "":
				reason = fmt.Sprintf("%s was to be added and %s", r.Node, c.trouble(m))
			case desired.IsInSync(r) && c.mayLose(p, &desired) && (lost || c.servesWithout(p, &desired, c.inDoubt)):
				desired = demoted(desired, r)
				reason = fmt.Sprintf("%s %s", r.Node, c.trouble(m))
			}
		}
	}
	if aside := c.wishAside(p, &desired); aside != "" {
		reason = aside
	}
	return desired, reason
}

// mayAdd reports whether the primary requests the addition of the joiner m now.
func (c *Core) mayAdd(p *partition, m *member) bool {
	return c.caughtUp(p, m) && !c.staysAside(p, m) && c.outlastsNearLeases(p, m)
}

// lost reports whether q's disk is gone: the coordinators have retired it, or its node joins with another disk.
func (p *partition) lost(q *peer) bool {
	r := q.replica
	return q.retired || slices.ContainsFunc(p.config.Joining, func(j ring.Replica) bool { return j.Node == r.Node && j != r })
}

// mayLose reports whether desired's in-sync set may shrink by one.
func (c *Core) mayLose(p *partition, desired *ring.Partition) bool {
	return c.cfg.MinInSync > 0 && len(desired.InSync) > min(c.cfg.MinInSync, len(p.config.InSync))
}

// servesWithout reports whether p can serve after the removal of the members that are unable. If not, they stay in the
// set. Their removal would gain nothing, and the first one that returns should still be in the set.
func (c *Core) servesWithout(p *partition, desired *ring.Partition, unable func(*member) bool) bool {
	able := 1 // this node
	for i := range p.members {
		if m := &p.members[i]; desired.IsInSync(m.peer.replica) && !unable(m) {
			able++
		}
	}
	if p.asksEnds && able == 1 && c.now-p.asksSince < Time(c.cfg.EndPatience) {
		return false // alone, this node could not find out whether its log is complete
	}
	return able >= min(c.cfg.MinInSync, len(p.config.InSync))
}

// inDoubt reports whether m holds up commits or is about to. If two nodes fail together, one falls silent first. Its removal
// would make the partition wait for the other one afterwards.
func (c *Core) inDoubt(m *member) bool {
	return c.holdsUp(m) || !m.peer.connected || c.now-max(m.peer.lastSign(), c.awake) > Time(c.cfg.SilentAfter/2)
}

// admit moves a joiner into the in-sync set. If an earlier disk of the joiner's node is in the set, the joiner replaces
// it, because that disk is permanently lost. If that disk still answers, admit returns false.
func (c *Core) admit(p *partition, desired *ring.Partition, r ring.Replica) bool {
	for i := range p.members {
		m := &p.members[i]
		old := m.peer.replica
		if old.Node != r.Node || old == r || !desired.IsInSync(old) {
			continue
		}
		if !c.silent(m.peer) {
			return false
		}
		desired.InSync = remove(desired.InSync, old)
	}
	desired.Joining = remove(desired.Joining, r)
	desired.InSync = append(desired.InSync, r)
	return true
}

// demoted returns p with r moved from the in-sync set to the joiners, so that r is added again automatically. If
// another disk of r's node is joining, r is only removed.
func demoted(p ring.Partition, r ring.Replica) ring.Partition {
	p.InSync = remove(p.InSync, r)
	if !slices.ContainsFunc(p.Joining, func(j ring.Replica) bool { return j.Node == r.Node }) {
		p.Joining = append(p.Joining, r)
	}
	return p
}

func remove(set []ring.Replica, r ring.Replica) []ring.Replica {
	return slices.DeleteFunc(set, func(m ring.Replica) bool { return m == r })
}

// mayShrink reports whether this node can leave p's in-sync set.
func (c *Core) mayShrink(p *partition) bool {
	return p.config.IsInSync(c.cfg.Self) && c.mayLose(p, &p.config)
}

// caughtUp reports whether the addition of a joiner may be requested. The joiner must have everything committed on its
// disk. From the request on, later commits wait for it (rule 10). An opening primary does not know what an earlier
// primary has committed, so there the joiner must have the whole log.
func (c *Core) caughtUp(p *partition, m *member) bool {
	if m.inSync || !m.knows || m.needsSnapshot || p.asksEnds || !c.usable(m.peer) {
		return false
	}
	if p.role == rolePrimary {
		return m.match >= p.committed
	}
	return m.match == p.last
}

// Commits briefly wait for a joiner that has almost caught up, before its addition is requested. Under a steady load, a
// joiner slightly slower than the other replicas would always lack what was committed during its last round trip. The
// wait decides nothing, so it can end at any time.
const (
	nearlyEntries = 1024        // behind the log's end
	countedFor    = time.Second // a joiner that is as close as it seems catches up within this time
	countedApart  = 5 * time.Second
)

// mayCount starts the wait for a joiner that has almost caught up. What is left to send must be in memory, or the
// joiner's window must be full. Otherwise up to 1,024 entries, perhaps a gigabyte, would bypass the pace while clients
// wait for them.
func (c *Core) mayCount(p *partition, m *member) {
	sent := m.next > p.tailBase || m.windowShut()
	near := p.role == rolePrimary && m.knows && !m.probing && !m.needsSnapshot && sent && p.last-m.match <= nearlyEntries && c.usable(m.peer)
	if near && c.now-m.countedUntil >= Time(countedApart) {
		m.countedUntil = c.now.add(countedFor)
	}
}

// counted reports whether commits wait for a joiner.
func (c *Core) counted(m *member) bool { return c.now < m.countedUntil && c.usable(m.peer) }

// silent reports whether q has answered nothing for Config.SilentAfter while this node was awake. Every connected peer
// gets beacons, so several answers are due from it in that time.
func (c *Core) silent(q *peer) bool {
	return c.now-max(q.lastSign(), c.awake) > Time(c.cfg.SilentAfter)
}

// blockedBy returns why nothing can be committed until an operator or another node acts. The reason is a member that
// does not answer, if it cannot be removed or its removal was not decided in time. In all other cases the result is
// empty, and requests wait for their commit.
func (c *Core) blockedBy(p *partition) string {
	m := c.silentMember(p)
	if m == nil {
		return ""
	}
	// A new epoch cancels an addition that was only requested, however small the set is.
	removable := c.mayLose(p, &p.config) && c.servesWithout(p, &p.config, c.holdsUp) || !p.config.IsInSync(m.peer.replica)
	if removable && (p.asked == nil || c.now-p.asked.first < Time(askPatience)) {
		return ""
	}
	return fmt.Sprintf("in-sync replica %s does not answer", m.peer.replica.Node)
}

// silentMember returns an effective in-sync member that does not answer; nil if all do.
func (c *Core) silentMember(p *partition) *member {
	for i := range p.members {
		if m := &p.members[i]; m.inSync && c.silent(m.peer) {
			return m
		}
	}
	return nil
}
