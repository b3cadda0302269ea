package replica

import (
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// becomePrimary begins an epoch in which this node is the primary. The promise was already output, but may not be durable yet.
// becomePrimary appends a no-op and asks every other member how far its log agrees. The partition takes requests only after
// openIfReady has opened it.
func (c *Core) becomePrimary(p *partition) {
	p.role = roleOpening
	p.members = c.membersOf(p)
	c.revokeNearLeases(p)
	if c.needsSeqJump(p) {
		p.openSeq = p.config.SeqFloor + 1
		p.leaseGrantedUntil = max(p.leaseGrantedUntil, c.now.add(c.cfg.leaseGrantDuration()))
		c.maybeJumpAsPrimary(p)
		return
	}
	if !c.maybeRequestLogEnds(p) {
		c.beginEpoch(p)
	}
}

// beginEpoch logs the no-op that opens an epoch.
func (c *Core) beginEpoch(p *partition) {
	p.openSeq = p.lastSeq + 1
	for i := range p.members {
		m := &p.members[i]
		m.next, m.probing, m.lastProgressAt = p.openSeq, true, c.now
	}
	c.appendAsPrimary(p, &entry.Entry{Op: entry.OpNoop}, nil, 0)
	c.activate(p)
}

// stayPrimary continues as the open primary under the next epoch. Either members have changed, or only the epoch has. Logged
// entries and waiting requests stay, and so does what is known about members that stay. Each member is first sent the
// new epoch. It counts as knowing the epoch once it has acked in it.
//
// No no-op is needed, because no other replica was the primary between two consecutive epochs:
//   - Nothing can be committed that this log lacks.
//   - Every in-sync member of the new epoch was in the effective in-sync set before, so it has everything committed.
//   - The match of a member still holds, because only another primary could have made it truncate its log.
//   - Grants still hold, because they are promises of the replica, whatever the epoch.
//   - Barriers still hold, because every later epoch is decided from a set that has acked them.
//
// Until the new promise is durable, this node commits and sends nothing in the epoch (rule 6). So the node may forget
// the epoch without a trace, and then begin it like any other.
func (c *Core) stayPrimary(p *partition, config ring.Partition) {
	before := p.members
	if p.handover != nil {
		c.markStateChanged(p)
	}
	c.adoptConfig(p, config)
	p.members = c.membersOf(p)
	for i := range p.members {
		m := &p.members[i]
		for j := range before {
			if b := &before[j]; b.peer == m.peer {
				m.match, m.leaseUntil, m.barrierAcked, m.sendScheduled, m.preJumpTail = b.match, b.leaseUntil, b.barrierAcked, b.sendScheduled, b.preJumpTail
			}
		}
		c.rewindToLastAck(p, m)
		m.lastProgressAt = c.now
	}
	c.revokeNearLeases(p)
	c.activate(p)
}

// membersOf returns the other replicas in p's configuration.
func (c *Core) membersOf(p *partition) []member {
	members := make([]member, 0, len(p.config.InSync)+len(p.config.Joining))
	for _, r := range p.config.InSync {
		if r != c.cfg.Self {
			members = append(members, member{peer: c.ensurePeer(r), inSync: true})
		}
	}
	for _, r := range p.config.Joining {
		if r != c.cfg.Self {
			members = append(members, member{peer: c.ensurePeer(r), spentCredits: p.catchUpCredits()})
		}
	}
	return members
}

// succeedsReleasedPrimary reports whether config makes this node the successor of a primary that has stopped serving. Then no
// lease is in use. The old primary was open, so all leases before its own had ended, or it had itself taken over after
// a release.
func (c *Core) succeedsReleasedPrimary(p *partition, config *ring.Partition) bool {
	return config.Released && config.Epoch == p.config.Epoch.Next() && p.config.Primary != c.cfg.Self
}

// AppliedMark returns the last applied entry of a partition, for Propose.Ahead. ok is false while entries are being
// applied.
func (c *Core) AppliedMark(id ring.PartitionID) (mark uint64, ok bool) {
	p := c.partitions[id]
	if p == nil || p.applied != p.applying {
		return 0, false
	}
	return p.applied, true
}

// openIfReady opens the partition for requests once the epoch's promise and no-op are durable everywhere and the no-op
// is applied here. Before that, all leases that this replica may have granted to another primary must have ended (rules
// 7, 12, 13).
func (c *Core) openIfReady(p *partition) {
	if p.role == roleOpening && p.applied >= p.openSeq && c.isPromiseDurable(p) && c.now >= p.leaseGrantedUntil && c.openTxnTable(p) {
		p.role, p.openedAt, p.logComplete = rolePrimary, c.now, true
		p.earliestExpiry = 0 // as a follower, this node left expired keys to the primary
		c.markStateChanged(p)
		c.retryDeferred(p)
	}
}

// resendUnacked sends a member everything since its last ack again if an ack is missing and there was no progress for
// Config.ResendAfter. The time on the link does not count.
func (c *Core) resendUnacked(p *partition) {
	for i := range p.members {
		m := &p.members[i]
		owed := m.match < p.lastSeq || !m.epochAcked || m.barrierAcked < p.barrier
		if m.inTransit(&c.cfg) {
			m.lastInTransitAt = c.now
		}
		if owed && m.peer.connected && c.now-max(m.lastProgressAt, m.lastInTransitAt) >= Time(c.cfg.ResendAfter) {
			m.resent = m.next > m.match+1
			c.rewindToLastAck(p, m)
			m.lastProgressAt = c.now
			c.scheduleSend(p, m)
		}
	}
}
