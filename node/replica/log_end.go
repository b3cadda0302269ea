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

func (p *partition) end() logEnd { return logEnd{p.epochAt(p.last), p.last} }

// askEnds asks the members where their logs end, if p's log may be incomplete. It returns false if this is not
// necessary.
func (c *Core) askEnds(p *partition) bool {
	if p.complete || len(p.config.InSync) < 2 {
		return false
	}
	p.asksEnds, p.asksSince = true, c.now
	p.openSeq = p.last + 1 // so that nothing is committed meanwhile
	for i := range p.members {
		m := &p.members[i]
		m.next, m.probing, m.progress = p.openSeq, true, c.now
		c.sendDue(p, m)
	}
	c.activate(p)
	return true
}

// continuesWait reports whether the wait for silent replicas continues in config, in which this node is the primary again. Otherwise each
// new joiner would restart Config.EndPatience, even between the end of the wait and the opening. A new epoch forgets the reports, so
// none of them may speak against this log.
func (p *partition) continuesWait(config *ring.Partition) bool {
	begun := p.role == roleOpening && p.end().epoch == p.config.Epoch
	return (p.asksEnds || begun) && config.Epoch == p.config.Epoch.Next() && slices.Equal(config.InSync, p.config.InSync) &&
		p.furthest() == nil && p.provenOld() == nil
}

// hearEnd processes a member's report of where its log ends.
func (c *Core) hearEnd(p *partition, m *member, a *Ack) {
	// Nodes of an earlier version do not report the end: these are zeros then.
	m.toldEnd, m.end, m.committed = true, logEnd{a.EndEpoch, a.EndSeq}, a.EndCommitted
	if m.committed > p.last && !p.old {
		p.old = true
		c.Out.SetBack = append(c.Out.SetBack, SetBack{Partition: p.id, Replica: c.cfg.Self, Last: p.last, Committed: m.committed})
	}
	c.compareEnds(p)
}

// compareEnds begins the epoch once no other in-sync replica's log can end after this one.
func (c *Core) compareEnds(p *partition) {
	if !p.asksEnds {
		return
	}
	if c.waitsForEnd(p) != nil || p.furthest() != nil || p.provenOld() != nil {
		return // wish requests the necessary change
	}
	p.asksEnds = false
	c.beginEpoch(p)
}

// waitsForEnd returns an in-sync member whose report is still needed; nil if there is none. After Config.EndPatience,
// the report of a silent member is not needed if a joiner can take its place. A member whose disk is gone has nothing
// to report.
func (c *Core) waitsForEnd(p *partition) *member {
	late := c.now-p.asksSince >= Time(c.cfg.EndPatience) &&
		slices.ContainsFunc(p.members, func(m member) bool { return !m.inSync && m.toldEnd && c.usable(m.peer) })
	for i := range p.members {
		if m := &p.members[i]; m.inSync && !m.toldEnd && (!late || !c.silent(m.peer)) && !p.lost(m.peer) {
			return m
		}
	}
	return nil
}

// provenOld returns a member, perhaps a joiner, that knows of more committed entries than this log has; nil if there is
// none. Then this node's directory was replaced by an older copy, and an in-sync replica that does not answer has the
// rest.
func (p *partition) provenOld() *member {
	for i := range p.members {
		if m := &p.members[i]; m.committed > p.last {
			return m
		}
	}
	return nil
}

// furthest returns the in-sync member whose log ends last; nil if this log does.
func (p *partition) furthest() (best *member) {
	end := p.end()
	for i := range p.members {
		if m := &p.members[i]; m.inSync && m.toldEnd && m.end.after(end) {
			best, end = m, m.end
		}
	}
	return best
}

// wishEnds requests that the replica whose log ends last becomes the primary. Until that replica is known, it requests
// the removal of members that do not answer.
func (c *Core) wishEnds(p *partition) (desired ring.Partition, reason string) {
	m := p.furthest()
	if m == nil || c.waitsForEnd(p) != nil {
		return c.wishMembers(p)
	}
	desired = p.config.Clone()
	desired.Primary, desired.Released = m.peer.replica, false
	return desired, fmt.Sprintf("%s has a log that reaches further than %s's, which has restarted", m.peer.replica.Node, c.cfg.Self.Node)
}

// noteSetBack detects an in-sync member that lacks committed entries. The member can only have lost them. It gets this
// log's entries like a joiner.
func (c *Core) noteSetBack(p *partition, m *member, a *Ack) {
	switch {
	case a.Match >= p.committed:
		m.setBack = false
	case m.inSync && a.TellsEnd && a.EndSeq < p.committed && m.match < p.committed && !m.setBack:
		m.setBack = true
		c.Out.SetBack = append(c.Out.SetBack, SetBack{Partition: p.id, Replica: m.peer.replica, Last: a.EndSeq, Committed: p.committed})
	}
}

// contradictsCommitted reports whether this log has another entry in place of the committed one before a. An older copy
// of a directory can hold entries that a later primary has replaced. A primary that asks for the end proves nothing,
// because its own directory may be the older one.
func (p *partition) contradictsCommitted(a *Append) bool {
	own := p.epochAt(a.PrevSeq)
	return !a.AskEnd && a.PrevSeq <= min(a.Committed, p.last) && own != 0 && a.PrevEpoch != 0 && own != a.PrevEpoch
}

// settingBackBlocks returns an in-sync member that lacks committed entries which this log no longer holds. Only joiners
// fetch snapshots, and the member cannot become a joiner while the set must not shrink.
func (p *partition) settingBackBlocks() *member {
	for i := range p.members {
		if m := &p.members[i]; m.setBack && m.needsSnapshot {
			return m
		}
	}
	return nil
}

// learnComplete notes that this log has everything that an open primary has committed.
func (p *partition) learnComplete(a *Append) {
	p.complete = p.complete || a.Open && p.matched >= a.Committed
}

// waitingForEnd returns, for operators, what p waits for before it begins its epoch.
func (c *Core) waitingForEnd(p *partition) string {
	if m := c.waitsForEnd(p); m != nil {
		return fmt.Sprintf("asks in-sync replica %s where its log ends", m.peer.replica.Node)
	}
	if m := p.furthest(); m != nil {
		return fmt.Sprintf("%s is to be the primary: its log reaches further", m.peer.replica.Node)
	}
	if m := p.provenOld(); m != nil {
		return fmt.Sprintf("lacks entries that %s knows to be committed: the data directory here was replaced by an older copy", m.peer.replica.Node)
	}
	return "begins its epoch"
}
