package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// Timing of requests to the coordinators.
const (
	changeRetryInterval   = time.Second            // time until the same request is repeated, if nothing was decided
	minChangeInterval     = 100 * time.Millisecond // time until a different request in the same epoch
	changeDecisionTimeout = 3 * time.Second        // after that, clients' requests no longer wait for the decision
)

// pendingChange is the last change that this node has requested from the coordinators in this epoch. Every change requested in
// the epoch may still be decided, but only one of them, because each is a compare-and-set on the epoch. So a requested
// addition counts until the epoch moves (member.inSync), and a removal counts only once it is decided (rules 1 and 2).
type pendingChange struct {
	desired          ring.Partition
	firstRequestedAt Time // when the first change in this epoch was requested
	lastRequestedAt  Time
}

// maybeRequestChange requests from the coordinators the change that p needs, if any. It also determines whether clients' requests may
// wait for it. In an epoch that this node might forget and begin again as primary, it requests nothing (rule 6).
// Otherwise a forgotten request could be decided after the log has continued without regard to it.
func (c *Core) maybeRequestChange(p *partition) {
	p.blockedReason = c.blockedReason(p)
	if !c.isPromiseDurable(p) || p.restarted {
		return
	}
	var desired ring.Partition
	var reason string
	switch {
	case p.awaitingLogEnds:
		desired, reason = c.desiredByLogEnds(p)
	case p.isPrimary() && (p.handover != nil || c.handOverIfDiskStuck(p)):
		desired, reason = c.desiredHandover(p)
	case p.isPrimary():
		desired, reason = c.desiredMembership(p)
	case c.handoversDone && p.role == roleFollower && c.canLeaveInSync(p):
		desired, reason = withDemoted(p.config.Clone(), c.cfg.Self), "the node is stopping"
	}
	if reason != "" {
		c.requestChange(p, desired, reason)
	}
	c.revokeNearLeases(p)
}

// requestChange outputs the request for a change, unless the last request was too recent.
func (c *Core) requestChange(p *partition, desired ring.Partition, reason string) {
	desired.Released = desired.Released && p.handover != nil
	switch a := p.pendingChange; {
	case a == nil:
		p.pendingChange = &pendingChange{desired: desired, firstRequestedAt: c.now, lastRequestedAt: c.now}
	case sameMembers(&a.desired, &desired) && c.now-a.lastRequestedAt < Time(changeRetryInterval), c.now-a.lastRequestedAt < Time(minChangeInterval):
		return
	default:
		a.desired, a.lastRequestedAt = desired, c.now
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

// desiredMembership adds joiners that have caught up, and demotes in-sync members that hold up commits, as long as the set
// stays large enough. If a joiner has fallen silent since its addition was requested, the primary does not wait for it.
// A new epoch with the same members cancels the addition.
func (c *Core) desiredMembership(p *partition) (desired ring.Partition, reason string) {
	desired = p.config.Clone()
	desired.Released = false
	for i := range p.members {
		m := &p.members[i]
		if p.config.IsInSync(m.peer.replica) || c.isSilentOrStuck(m.peer) || !m.inSync && !c.canAddJoiner(p, m) {
			continue
		}
		if c.promoteJoiner(p, &desired, m.peer.replica) {
			reason = fmt.Sprintf("%s has caught up", m.peer.replica.Node)
		}
	}
	// Lost disks are removed first. They no longer hold a copy, so the size of the set must not depend on them.
	for _, lost := range [...]bool{true, false} {
		for i := range p.members {
			m := &p.members[i]
			r := m.peer.replica
			switch {
			case !m.inSync || !c.blocksCommits(m) || p.isStoreLost(m.peer) != lost:
			case !p.config.IsInSync(r) && reason == "":
				reason = fmt.Sprintf("%s was to be added and %s", r.Node, c.describeBlocker(m))
			case desired.IsInSync(r) && c.canShrinkInSync(p, &desired) && (lost || c.canServeWithout(p, &desired, c.isSuspect)):
				desired = withDemoted(desired, r)
				reason = fmt.Sprintf("%s %s", r.Node, c.describeBlocker(m))
			}
		}
	}
	if aside := c.demoteSidelined(p, &desired); aside != "" {
		reason = aside
	}
	return desired, reason
}

// canAddJoiner reports whether the primary requests the addition of the joiner m now.
func (c *Core) canAddJoiner(p *partition, m *member) bool {
	return c.isCaughtUp(p, m) && !c.staysSidelined(p, m) && c.outlastsNearLeases(p, m)
}

// isStoreLost reports whether q's disk is gone: the coordinators have retired it, or its node joins with another disk.
func (p *partition) isStoreLost(q *peer) bool {
	r := q.replica
	return q.retired || slices.ContainsFunc(p.config.Joining, func(j ring.Replica) bool { return j.Node == r.Node && j != r })
}

// canShrinkInSync reports whether desired's in-sync set may shrink by one.
func (c *Core) canShrinkInSync(p *partition, desired *ring.Partition) bool {
	return c.cfg.MinInSync > 0 && len(desired.InSync) > min(c.cfg.MinInSync, len(p.config.InSync))
}

// canServeWithout reports whether p can serve after the removal of the members that are unable. If not, they stay in the
// set. Their removal would gain nothing, and the first one that returns should still be in the set.
func (c *Core) canServeWithout(p *partition, desired *ring.Partition, unable func(*member) bool) bool {
	able := 1 // this node
	for i := range p.members {
		if m := &p.members[i]; desired.IsInSync(m.peer.replica) && !unable(m) {
			able++
		}
	}
	if p.awaitingLogEnds && able == 1 && c.now-p.logEndsRequestedAt < Time(c.cfg.EndPatience) {
		return false // alone, this node could not find out whether its log is complete
	}
	return able >= min(c.cfg.MinInSync, len(p.config.InSync))
}

// isSuspect reports whether m holds up commits or is about to. If two nodes fail together, one falls silent first. Its removal
// would make the partition wait for the other one afterwards.
func (c *Core) isSuspect(m *member) bool {
	return c.blocksCommits(m) || !m.peer.connected || c.now-max(m.peer.lastAliveAt(), c.awakeSince) > Time(c.cfg.SilentAfter/2)
}

// promoteJoiner moves a joiner into the in-sync set. If an earlier disk of the joiner's node is in the set, the joiner replaces
// it, because that disk is permanently lost. If that disk still answers, promoteJoiner returns false.
func (c *Core) promoteJoiner(p *partition, desired *ring.Partition, r ring.Replica) bool {
	for i := range p.members {
		m := &p.members[i]
		old := m.peer.replica
		if old.Node != r.Node || old == r || !desired.IsInSync(old) {
			continue
		}
		if !c.isSilent(m.peer) {
			return false
		}
		desired.InSync = remove(desired.InSync, old)
	}
	desired.Joining = remove(desired.Joining, r)
	desired.InSync = append(desired.InSync, r)
	return true
}

// withDemoted returns p with r moved from the in-sync set to the joiners, so that r is added again automatically. If
// another disk of r's node is joining, r is only removed.
func withDemoted(p ring.Partition, r ring.Replica) ring.Partition {
	p.InSync = remove(p.InSync, r)
	if !slices.ContainsFunc(p.Joining, func(j ring.Replica) bool { return j.Node == r.Node }) {
		p.Joining = append(p.Joining, r)
	}
	return p
}

func remove(set []ring.Replica, r ring.Replica) []ring.Replica {
	return slices.DeleteFunc(set, func(m ring.Replica) bool { return m == r })
}

// canLeaveInSync reports whether this node can leave p's in-sync set.
func (c *Core) canLeaveInSync(p *partition) bool {
	return p.config.IsInSync(c.cfg.Self) && c.canShrinkInSync(p, &p.config)
}

// isCaughtUp reports whether the addition of a joiner may be requested. The joiner must have everything committed on its
// disk. From the request on, later commits wait for it (rule 10). An opening primary does not know what an earlier
// primary has committed, so there the joiner must have the whole log.
func (c *Core) isCaughtUp(p *partition, m *member) bool {
	if m.inSync || !m.epochAcked || m.needsSnapshot || p.awaitingLogEnds || !c.isReachable(m.peer) {
		return false
	}
	if p.role == rolePrimary {
		return m.match >= p.committed
	}
	return m.match == p.lastSeq
}

// Commits briefly wait for a joiner that has almost caught up, before its addition is requested. Under a steady load, a
// joiner slightly slower than the other replicas would always lack what was committed during its last round trip. The
// wait decides nothing, so it can end at any time.
const (
	nearlyCaughtUpEntries = 1024        // distance behind the log's end
	joinerWaitDuration    = time.Second // a joiner that is as close as it seems catches up within this time
	joinerWaitCooldown    = 5 * time.Second
)

// maybeAwaitJoiner starts the wait for a joiner that has almost caught up. What is left to send must be in memory, or the
// joiner's window must be full. Otherwise up to 1,024 entries, perhaps a gigabyte, would bypass the pace while clients
// wait for them.
func (c *Core) maybeAwaitJoiner(p *partition, m *member) {
	sent := m.next > p.tailBase || m.isWindowFull()
	near := p.role == rolePrimary && m.epochAcked && !m.probing && !m.needsSnapshot && sent && p.lastSeq-m.match <= nearlyCaughtUpEntries && c.isReachable(m.peer)
	if near && c.now-m.awaitedUntil >= Time(joinerWaitCooldown) {
		m.awaitedUntil = c.now.add(joinerWaitDuration)
	}
}

// commitsAwaitJoiner reports whether commits wait for a joiner.
func (c *Core) commitsAwaitJoiner(m *member) bool {
	return c.now < m.awaitedUntil && c.isReachable(m.peer)
}

// isSilent reports whether q has answered nothing for its silenceLimit while this node was awake. Every connected peer
// gets beacons, so several answers are due from it in that time.
func (c *Core) isSilent(q *peer) bool {
	return c.now-max(q.lastAliveAt(), c.awakeSince) > q.answerDelay.silenceLimit(c.cfg.SilentAfter)
}

// blockedReason returns why nothing can be committed until an operator or another node acts. The reason is a member that
// does not answer, if it cannot be removed or its removal was not decided in time. In all other cases the result is
// empty, and requests wait for their commit.
func (c *Core) blockedReason(p *partition) string {
	m := c.silentMember(p)
	if m == nil {
		return ""
	}
	// A new epoch cancels an addition that was only requested, however small the set is.
	removable := c.canShrinkInSync(p, &p.config) && c.canServeWithout(p, &p.config, c.blocksCommits) || !p.config.IsInSync(m.peer.replica)
	if removable && (p.pendingChange == nil || c.now-p.pendingChange.firstRequestedAt < Time(changeDecisionTimeout)) {
		return ""
	}
	return fmt.Sprintf("in-sync replica %s does not answer", m.peer.replica.Node)
}

// silentMember returns an effective in-sync member that does not answer; nil if all do.
func (c *Core) silentMember(p *partition) *member {
	for i := range p.members {
		if m := &p.members[i]; m.inSync && c.isSilent(m.peer) {
			return m
		}
	}
	return nil
}
