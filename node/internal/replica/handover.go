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

// handoverState is a handover in progress. The partition admits no requests until the handover is decided, or until
// handoverReopenTimeout has passed. This state is kept only in memory. That is sufficient, because a restarted primary does not
// resume its epoch (rule 6).
type handoverState struct {
	successor ring.Replica
	startedAt Time
	diskStuck bool // this disk hangs, so the handover does not wait for logged entries
	sidelined bool // this node is sidelined, so it does not wait either. Retries of their requests find them at the successor
	reopened  bool
}

// handoverReopenTimeout is how long a partition stays closed if no coordinator decides on its handover.
const handoverReopenTimeout = time.Second

// isClosedForHandover reports whether p admits nothing because it is being handed over.
func (p *partition) isClosedForHandover() bool { return p.handover != nil && !p.handover.reopened }

// maybeReopen lets p serve again in its epoch if its handover was not decided in time. The coordinators may be unreachable
// for long. The handover may still be decided, and then the successor waits for no lease. So p uses no lease from now
// on (hasValidLease). Reads wait for a barrier, as always without a lease. Writes wait for every in-sync member, including
// the successor.
func (c *Core) maybeReopen(p *partition) {
	if cl := p.handover; cl == nil || cl.reopened || cl.diskStuck || c.leaving || c.now-cl.startedAt < Time(handoverReopenTimeout) {
		return
	}
	p.handover.reopened = true
	c.retryDeferred(p)
}

// handleRelease begins a handover if a replica can take the partition.
func (c *Core) handleRelease(ev *Release) {
	p := c.partitions[ev.Partition]
	if p == nil || p.role != rolePrimary || p.config.Epoch != ev.Epoch || p.handover != nil {
		return
	}
	to := ev.To
	if to.IsZero() {
		to = c.pickSuccessor(p)
	}
	if !c.canTakeOver(p, to) {
		return
	}
	c.beginHandover(p, to, false)
	c.maybeRequestChange(p)
}

func (c *Core) beginHandover(p *partition, to ring.Replica, stuck bool) {
	p.handover = &handoverState{successor: to, startedAt: c.now, diskStuck: stuck}
	p.pendingChange = nil // the handover is a new request, which requestChange outputs at once
	c.markStateChanged(p)
	c.activate(p)
}

// canTakeOver reports whether r could become p's primary at once. A node that is stopping would only hand p back.
func (c *Core) canTakeOver(p *partition, r ring.Replica) bool {
	for i := range p.members {
		if m := &p.members[i]; m.peer.replica == r {
			return p.config.IsInSync(r) && c.isReachable(m.peer) && m.epochAcked && !m.peer.leaving
		}
	}
	return false
}

// pickSuccessor returns the in-sync replica that should take p, or zero if there is none. Only replicas that answer are considered.
// The best rank comes first, and then the longest acked log. Among equals, it is the one that was handed the fewest
// partitions so far.
func (c *Core) pickSuccessor(p *partition) ring.Replica {
	return c.pickSuccessorAmong(p, func(*member) bool { return true })
}

// pickSuccessorAmong is pickSuccessor for the members that are fit.
func (c *Core) pickSuccessorAmong(p *partition, fit func(*member) bool) ring.Replica {
	var best *member
	for i := range p.members {
		m := &p.members[i]
		if !fit(m) || !c.canTakeOver(p, m.peer.replica) {
			continue
		}
		if best == nil || cmp.Or(c.primaryRank(m)-c.primaryRank(best), cmp.Compare(best.match, m.match), m.peer.handoverCount-best.peer.handoverCount) < 0 {
			best = m
		}
	}
	if best == nil {
		return ring.Replica{}
	}
	best.peer.handoverCount++
	return best.peer.replica
}

func (c *Core) primaryRank(m *member) int {
	return c.standings.Settings.PrimaryRank(m.peer.standing.Standing(), m.peer.standing.Zone)
}

// desiredHandover requests the handover once everything logged is committed and answered. If that is not decided in time,
// it requests a new epoch with the same members, in which the partition has leases again. At most one of the two is
// decided. Reopening alone cancels nothing, because the request may still wait for a thin link. If a member holds up
// commits meanwhile, desiredHandover first requests its removal.
func (c *Core) desiredHandover(p *partition) (desired ring.Partition, reason string) {
	if c.hasBlockingMember(p) && p.committed < p.lastSeq && !p.handover.diskStuck {
		if desired, reason = c.desiredMembership(p); reason != "" {
			return desired, reason
		}
	}
	desired = p.config.Clone()
	desired.Released = false
	switch {
	case p.handover.reopened && !c.canTakeOver(p, p.handover.successor) || c.now-p.handover.startedAt >= Time(changeDecisionTimeout):
		return desired, fmt.Sprintf("%s did not take over", p.handover.successor.Node)
	case p.applied < p.lastSeq && !p.handover.diskStuck && !p.handover.sidelined:
		return desired, ""
	case c.nearLeasesExpireAt(p) != 0: // rule 39
		c.requestTickAt(c.nearLeasesExpireAt(p))
		return desired, ""
	}
	desired.Primary, desired.Released = p.handover.successor, true
	if (c.leaving || p.handover.diskStuck || p.handover.sidelined && c.hasEnoughInSyncWithout(p, &p.config, &c.selfStanding, c.isSuspect)) && c.canLeaveInSync(p) {
		desired = withDemoted(desired, c.cfg.Self)
	}
	if p.handover.diskStuck {
		return desired, "its disk syncs nothing"
	}
	return desired, "planned handover"
}

// mayHaveRequested reports whether config may be what this node has requested: to hand p over, or to remove this node from the
// in-sync set. The new primary may not know of the decision yet. The coordinators report it too, but later. The
// decision reaches most of them, and so their watchers, only with their next message to each other. Until that report,
// no node would serve p, or commits would wait for acks that do not come.
func (p *partition) mayHaveRequested(config *ring.Partition) bool {
	return p.pendingChange != nil && config.Epoch == p.config.Epoch.Next()
}

// receiveDecidedConfig processes a decided configuration that comes from the replica that requested it. That replica sends it at
// once, before its own promise is durable. It only passes on the coordinators' decision, and promises nothing. Every
// later step in that epoch needs durable promises from the receiver and from all in-sync replicas. So restored
// coordinators that ask all nodes still learn of the epoch (rule 23).
//
// A restarted node waits for the coordinators instead. The sender may not know that an operator has dropped the node's
// copy since. The node would then be the primary of a copy that is no longer part of the cluster. If it was alone in
// the in-sync set, it would even serve alone (rule 26).
func (c *Core) receiveDecidedConfig(config *ring.Partition) {
	if p := c.partitions[config.ID]; config.Primary == c.cfg.Self && p != nil && !p.restarted {
		c.configure(config)
	}
}

// startLeave begins the clean stop of the node; see Leave.
func (c *Core) startLeave() {
	c.leaving = true
	for _, q := range c.peerList {
		q.nextBeaconAt = c.now
		c.beaconIfDue(q)
	}
	c.advanceLeave()
}

// A leaving node hands its partitions over in groups. During its handover, a partition takes no requests until the
// change is decided and the successor has opened. Both take longer if more partitions are handed over at once.
const (
	minHandoverBatch      = 32
	handoverBatches       = 16                     // about so many groups, if they are larger than minHandoverBatch
	slowHandoverThreshold = 200 * time.Millisecond // after this time, the next handovers no longer wait for this one
)

// advanceLeave does the next steps of leaving. It closes the next group of partitions of which this node is the primary.
// When there is no handover left to wait for, it requests to leave the in-sync sets of the other partitions.
func (c *Core) advanceLeave() {
	var open []*partition
	led, closing := 0, 0
	for _, p := range c.partitionList {
		if p.role != roleNone {
			c.activate(p)
		}
		switch {
		case !p.isPrimary():
			continue
		case p.handover == nil && p.role == rolePrimary:
			open = append(open, p)
		case p.handover != nil && c.now-p.handover.startedAt < Time(slowHandoverThreshold):
			closing++
		}
		led++
	}
	atOnce := max(minHandoverBatch, (led+handoverBatches-1)/handoverBatches)
	if c.maxConcurrentHandovers == 0 {
		c.maxConcurrentHandovers = atOnce // set once, so that groups do not shrink with the number of remaining partitions
	}
	for _, p := range open {
		if closing >= c.maxConcurrentHandovers {
			return
		}
		if to := c.pickSuccessor(p); !to.IsZero() {
			c.beginHandover(p, to, false)
			c.maybeRequestChange(p)
			closing++
		}
	}
	c.handoversDone = closing == 0
	if !c.handoversDone {
		return
	}
	for _, p := range c.partitionList {
		if p.role == roleFollower {
			c.maybeRequestChange(p)
		}
	}
}

// Left reports whether a leaving node has nothing left to wait for. Then no other replica could take over a partition
// from it, and no in-sync set could do without it, also not with a sidelined copy.
func (c *Core) Left() bool {
	if !c.leaving {
		return false
	}
	for _, p := range c.partitionList {
		switch {
		case p.isPrimary():
			for i := range p.members {
				if c.canTakeOver(p, p.members[i].peer.replica) {
					return false
				}
			}
		case p.role == roleFollower && (c.canLeaveInSync(p) || c.awaitsSidelinedCopy(p)):
			return false
		}
	}
	return true
}

// awaitsSidelinedCopy reports whether p has a sidelined joiner that can take this node's place in the in-sync set.
func (c *Core) awaitsSidelinedCopy(p *partition) bool {
	return p.config.IsInSync(c.cfg.Self) && len(p.config.InSync) >= c.cfg.MinInSync && slices.ContainsFunc(p.config.Joining, c.standings.StandsBy)
}

// isLeavingJoiner reports whether this node is a joiner of p and about to stop. It then answers nothing. Otherwise the
// primary would add it again to the set that it has just left.
func (c *Core) isLeavingJoiner(p *partition) bool {
	return c.leaving && p.config.IsJoining(c.cfg.Self)
}
