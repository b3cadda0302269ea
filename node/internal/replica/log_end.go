package replica

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/ring"
)

// Complete logs (rule 27). Every in-sync replica has everything committed, unless its data directory was replaced by an
// older copy. Such a replica cannot detect this alone. As a primary, it would truncate the other logs where its own
// ends. So a replica that has restarted trusts its log only after it has followed an open primary, or has opened
// itself. If it becomes the primary earlier, it appends nothing and first asks the other in-sync replicas where their
// logs end.
//
// The log that ends last has everything committed. Entries keep their epoch, and a replica with entries of the newest
// epoch agreed with that epoch's primary up to there. If that log belongs to another replica, this one requests from
// the coordinators that the other one becomes the primary.
//
// The question costs one round trip. A replica that takes over from a failed primary, and has not restarted, asks
// nothing.

// logEnd is where a replica's log ends.
type logEnd struct {
	epoch ring.Epoch
	seq   uint64
}

func (e logEnd) after(other logEnd) bool {
	return e.epoch > other.epoch || e.epoch == other.epoch && e.seq > other.seq
}

func (p *partition) logEnd() logEnd { return logEnd{p.epochAt(p.lastSeq), p.lastSeq} }

// maybeRequestLogEnds asks the members where their logs end, if p's log may be incomplete. It returns false if this is not
// necessary.
func (c *Core) maybeRequestLogEnds(p *partition) bool {
	if p.logComplete || len(p.config.InSync) < 2 {
		return false
	}
	p.awaitingLogEnds, p.logEndsRequestedAt = true, c.now
	p.openSeq = p.lastSeq + 1 // so that nothing is committed meanwhile
	for i := range p.members {
		m := &p.members[i]
		m.next, m.probing, m.lastProgressAt = p.openSeq, true, c.now
		c.scheduleSend(p, m)
	}
	c.activate(p)
	return true
}

// continuesLogEndWait reports whether the wait for silent replicas continues in config, in which this node is the primary again. Otherwise each
// new joiner would restart Config.EndPatience, even between the end of the wait and the opening. A new epoch forgets the reports, so
// none of them may speak against this log.
func (p *partition) continuesLogEndWait(config *ring.Partition) bool {
	begun := p.role == roleOpening && p.logEnd().epoch == p.config.Epoch
	return (p.awaitingLogEnds || begun) && config.Epoch == p.config.Epoch.Next() && slices.Equal(config.InSync, p.config.InSync) &&
		p.memberWithNewestLog() == nil && p.memberCommittedBeyondLog() == nil
}

// receiveLogEnd processes a member's report of where its log ends.
func (c *Core) receiveLogEnd(p *partition, m *member, a *Ack) {
	m.logEndReported, m.logEnd, m.committed = true, logEnd{a.EndEpoch, a.EndSeq}, a.EndCommitted
	if m.committed > p.lastSeq && !p.setBackReported {
		p.setBackReported = true
		c.Out.SetBack = append(c.Out.SetBack, SetBack{Partition: p.id, Replica: c.cfg.Self, Last: p.lastSeq, Committed: m.committed})
	}
	c.compareLogEnds(p)
}

// compareLogEnds begins the epoch once no other in-sync replica's log can end after this one.
func (c *Core) compareLogEnds(p *partition) {
	if !p.awaitingLogEnds {
		return
	}
	if c.memberOwingLogEnd(p) != nil || p.memberWithNewestLog() != nil || p.memberCommittedBeyondLog() != nil {
		return // desiredByLogEnds requests the necessary change
	}
	p.awaitingLogEnds = false
	c.beginEpoch(p)
}

// memberOwingLogEnd returns an in-sync member whose report is still needed; nil if there is none. After Config.EndPatience,
// the report of a silent member is not needed if a joiner can take its place. A member whose disk is gone has nothing
// to report.
func (c *Core) memberOwingLogEnd(p *partition) *member {
	late := c.now-p.logEndsRequestedAt >= Time(c.cfg.EndPatience) &&
		slices.ContainsFunc(p.members, func(m member) bool { return !m.inSync && m.logEndReported && c.isReachable(m.peer) })
	for i := range p.members {
		if m := &p.members[i]; m.inSync && !m.logEndReported && (!late || !c.isSilent(m.peer)) && !p.isStoreLost(m.peer) {
			return m
		}
	}
	return nil
}

// memberCommittedBeyondLog returns a member, perhaps a joiner, that knows of more committed entries than this log has; nil if there is
// none. Then this node's directory was replaced by an older copy, and an in-sync replica that does not answer has the
// rest.
func (p *partition) memberCommittedBeyondLog() *member {
	for i := range p.members {
		if m := &p.members[i]; m.committed > p.lastSeq {
			return m
		}
	}
	return nil
}

// memberWithNewestLog returns the in-sync member whose log ends last; nil if this log does.
func (p *partition) memberWithNewestLog() (best *member) {
	end := p.logEnd()
	for i := range p.members {
		if m := &p.members[i]; m.inSync && m.logEndReported && m.logEnd.after(end) {
			best, end = m, m.logEnd
		}
	}
	return best
}

// desiredByLogEnds requests that the replica whose log ends last becomes the primary. Until that replica is known, it requests
// the removal of members that do not answer.
func (c *Core) desiredByLogEnds(p *partition) (desired ring.Partition, reason string) {
	m := p.memberWithNewestLog()
	if m == nil || c.memberOwingLogEnd(p) != nil {
		return c.desiredMembership(p)
	}
	desired = p.config.Clone()
	desired.Primary, desired.Released = m.peer.replica, false
	return desired, fmt.Sprintf("%s has a log that reaches further than %s's, which has restarted", m.peer.replica.Node, c.cfg.Self.Node)
}

// detectSetBack detects an in-sync member that lacks committed entries. The member can only have lost them. It gets this
// log's entries like a joiner.
func (c *Core) detectSetBack(p *partition, m *member, a *Ack) {
	switch {
	case a.Match >= p.committed:
		m.lostCommitted = false
	case m.inSync && a.TellsEnd && a.EndSeq < p.committed && m.match < p.committed && !m.lostCommitted:
		m.lostCommitted = true
		c.Out.SetBack = append(c.Out.SetBack, SetBack{Partition: p.id, Replica: m.peer.replica, Last: a.EndSeq, Committed: p.committed})
	}
}

// contradictsCommitted reports whether this log has another entry in place of the committed one before a. An older copy
// of a directory can hold entries that a later primary has replaced. A primary that asks for the end proves nothing,
// because its own directory may be the older one.
func (p *partition) contradictsCommitted(a *Append) bool {
	own := p.epochAt(a.PrevSeq)
	return !a.AskEnd && a.PrevSeq <= min(a.Committed, p.lastSeq) && own != 0 && a.PrevEpoch != 0 && own != a.PrevEpoch
}

// blockingSetBackMember returns an in-sync member that lacks committed entries which this log no longer holds. Only joiners
// fetch snapshots, and the member cannot become a joiner while the set must not shrink.
func (p *partition) blockingSetBackMember() *member {
	for i := range p.members {
		if m := &p.members[i]; m.lostCommitted && m.needsSnapshot {
			return m
		}
	}
	return nil
}

// maybeMarkLogComplete records that this log has everything that an open primary has committed.
func (p *partition) maybeMarkLogComplete(a *Append) {
	p.logComplete = p.logComplete || a.Open && p.matchedSeq >= a.Committed
}

// logEndWaitReason returns, for operators, what p waits for before it begins its epoch.
func (c *Core) logEndWaitReason(p *partition) string {
	if m := c.memberOwingLogEnd(p); m != nil {
		return fmt.Sprintf("asks in-sync replica %s where its log ends", m.peer.replica.Node)
	}
	if m := p.memberWithNewestLog(); m != nil {
		return fmt.Sprintf("%s is to be the primary: its log reaches further", m.peer.replica.Node)
	}
	if m := p.memberCommittedBeyondLog(); m != nil {
		return fmt.Sprintf("lacks entries that %s knows to be committed: the data directory here was replaced by an older copy", m.peer.replica.Node)
	}
	return "begins its epoch"
}
