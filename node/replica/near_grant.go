package replica

import "slices"

// Near reads, at the primary (rules 37 to 39). The primary that grants a near lease answers for it alone. No successor and no
// coordinator knows of the lease, so they may run any release:
//
//   - While the lease may be in use, this node commits nothing without its holder, and releases the partition to no successor.
//   - The lease ends within this primary's own lease. So a promoted replica's usual wait covers it (rule 12).
//
// To end a lease early, the primary sends a grant without it, and the holder confirms that.

// nearAsker is what a primary knows about a peer that asks for near leases.
type nearAsker struct {
	boot       uint64 // of the newest request, with the next two
	askedAt    Time   // by the peer's clock
	receivedAt Time   // 0: it has never asked
	grantDue   bool
	confirm    bool   // the next grant ends a lease
	grants     uint64 // sent since this node's start
	taken      uint64 // number of the newest grant that the peer has confirmed
}

// nearHolder is a near lease that this node has granted. It outlasts the epoch and the role in which it was granted.
type nearHolder struct {
	peer    *peer
	until   Time
	grant   uint64 // number of the last grant that had the lease
	revoked bool   // a grant without it is due or was sent
}

// bootShift places the number of a start above the count of its grants.
const bootShift = 36

// inUse reports whether the holder may still answer reads under this lease.
func (h *nearHolder) inUse(now Time) bool { return now < h.until && h.peer.nearAsker.taken <= h.grant }

// nearUntil returns when the last near lease of p ends that may be in use; 0: there is none.
func (c *Core) nearUntil(p *partition) (until Time) {
	for i := range p.holders {
		if h := &p.holders[i]; h.inUse(c.now) {
			until = max(until, h.until)
		}
	}
	return until
}

// asksNear reports whether q may have near leases from this node.
func (c *Core) asksNear(q *peer) bool {
	return q.nearAsker.receivedAt != 0 && c.now < q.nearAsker.receivedAt.add(c.cfg.nearLease())
}

func (c *Core) receiveNearRequest(q *peer, sentAt Time, r *NearRequest) {
	a := &q.nearAsker
	if r.Wants {
		a.boot, a.askedAt, a.receivedAt, a.grantDue = q.boot, sentAt, c.now, true
		c.wakePeer(q)
	}
	if r.Taken <= a.taken {
		return
	}
	a.taken = r.Taken
	for _, p := range c.active {
		if c.dropNearHolders(p) {
			c.wish(p)
		}
	}
}

// dropNearHolders forgets the leases that have ended, and resumes the commits that have waited for them. It reports whether there
// was such a lease.
func (c *Core) dropNearHolders(p *partition) bool {
	before := len(p.holders)
	if before == 0 {
		return false
	}
	p.holders = slices.DeleteFunc(p.holders, func(h nearHolder) bool { return !h.inUse(c.now) })
	if p.isPrimary() {
		c.advanceCommit(p)
	}
	return len(p.holders) < before
}

// collectNearGrant returns the grant that is due to q; nil: none.
func (c *Core) collectNearGrant(q *peer) *NearGrant {
	a := &q.nearAsker
	if !a.grantDue {
		return nil
	}
	a.grants++
	g := &NearGrant{Number: c.cfg.Boot<<bootShift + a.grants, Boot: a.boot, AskedAt: a.askedAt, Confirm: a.confirm}
	a.grantDue, a.confirm = false, false
	for _, p := range c.all {
		if !c.grantsNear(p, q) {
			continue
		}
		until := c.withinOwnLease(p, a.receivedAt.add(c.cfg.nearLease()))
		if until <= c.now {
			continue
		}
		p.noteNearHolder(nearHolder{peer: q, until: until, grant: g.Number})
		g.Leases = append(g.Leases, NearLease{
			Partition: p.id, Epoch: p.config.Epoch, Lasts: c.cfg.byOtherClock(until - a.receivedAt),
			Committed: p.committed, Visible: p.applied, Unlocked: p.table.UnlockedUpTo(p.applied),
		})
	}
	return g
}

// grantsNear reports whether q gets near leases of p. A follower that is about to leave the in-sync set gets none, because
// commits would have to wait for their end.
func (c *Core) grantsNear(p *partition, q *peer) bool {
	if p.role != rolePrimary || p.closing != nil || !c.canAck(p) || !p.config.IsInSync(q.replica) {
		return false
	}
	return !q.sidelined && !q.leaving && !c.holdsUp(p.member(q))
}

// withinOwnLease shortens a lease so that it ends before another replica can open p (rule 38). A joiner counts once it is about to
// be added. Otherwise it might never outlast the near leases.
func (c *Core) withinOwnLease(p *partition, until Time) Time {
	for i := range p.members {
		if m := &p.members[i]; m.inSync || (c.counted(m) || c.caughtUp(p, m)) && !c.staysAside(p, m) {
			until = min(until, m.lease)
		}
	}
	return until
}

// outlastsNearLeases reports whether the joiner m, if it were added and promoted, would wait until all near leases have ended
// (rule 38).
func (c *Core) outlastsNearLeases(p *partition, m *member) bool { return m.lease >= c.nearUntil(p) }

func (p *partition) noteNearHolder(h nearHolder) {
	for i := range p.holders {
		if known := &p.holders[i]; known.peer == h.peer {
			h.until = max(h.until, known.until) // the new grant may get lost
			*known = h
			return
		}
	}
	p.holders = append(p.holders, h)
}

// revokeNearLeases ends the leases of p early that this node would no longer grant.
func (c *Core) revokeNearLeases(p *partition) {
	for i := range p.holders {
		if h := &p.holders[i]; !h.revoked && h.inUse(c.now) && !c.grantsNear(p, h.peer) {
			h.revoked = true
			c.grantNearAgain(h.peer)
		}
	}
}

// grantNearAgain sends q a grant that it has not asked for, and that it must confirm.
func (c *Core) grantNearAgain(q *peer) {
	q.nearAsker.grantDue, q.nearAsker.confirm = true, true
	c.wakePeer(q)
}

// omitsNearHolder reports whether a commit would omit a replica that may still answer reads (rule 37). If so, it requests a tick
// for the end of that lease.
func (c *Core) omitsNearHolder(p *partition) bool {
	for i := range p.holders {
		h := &p.holders[i]
		if m := p.member(h.peer); (m == nil || !m.inSync) && h.inUse(c.now) {
			c.tickAt(h.until)
			return true
		}
	}
	return false
}

// visibleTo returns Append.Visible for q. An opening primary has made nothing visible: an earlier one may still answer reads.
func (c *Core) visibleTo(p *partition, q *peer) uint64 {
	if p.role != rolePrimary || !c.asksNear(q) {
		return 0
	}
	return p.applied
}
