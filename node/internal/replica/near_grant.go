package replica

import "slices"

// Near reads, at the primary (rules 37 to 39). The primary that grants a near lease answers for it alone. No successor and no
// coordinator knows of the lease, so they may run any release:
//
//   - While the lease may be in use, this node commits nothing without its holder, and releases the partition to no successor.
//   - The lease ends within this primary's own lease. So a promoted replica's usual wait covers it (rule 12).
//
// To end a lease early, the primary sends a grant without it, and the holder confirms that.

// nearLeaseRequester is what a primary knows about a peer that asks for near leases.
type nearLeaseRequester struct {
	bootCount      uint64 // this field and the next two describe the newest request
	requestedAt    Time   // measured by the peer's clock
	receivedAt     Time   // 0: it has never asked
	grantDue       bool
	needsConfirm   bool   // the next grant ends a lease
	grantsSent     uint64 // counts from this node's start
	confirmedGrant uint64 // number of the newest grant that the peer has confirmed
}

// nearLeaseHolder is a near lease that this node has granted. It outlasts the epoch and the role in which it was granted.
type nearLeaseHolder struct {
	peer        *peer
	expiresAt   Time
	grantNumber uint64 // number of the last grant that had the lease
	revoked     bool   // a grant without it is due or was sent
}

// bootShift places the number of a start above the count of its grants.
const bootShift = 36

// inUse reports whether the holder may still answer reads under this lease.
func (h *nearLeaseHolder) inUse(now Time) bool {
	return now < h.expiresAt && h.peer.nearRequester.confirmedGrant <= h.grantNumber
}

// nearLeasesExpireAt returns when the last near lease of p ends that may be in use; 0: there is none.
func (c *Core) nearLeasesExpireAt(p *partition) (until Time) {
	for i := range p.nearHolders {
		if h := &p.nearHolders[i]; h.inUse(c.now) {
			until = max(until, h.expiresAt)
		}
	}
	return until
}

// mayHoldNearLeases reports whether q may have near leases from this node.
func (c *Core) mayHoldNearLeases(q *peer) bool {
	return q.nearRequester.receivedAt != 0 && c.now < q.nearRequester.receivedAt.add(c.cfg.nearLeaseDuration())
}

func (c *Core) receiveNearRequest(q *peer, sentAt Time, r *NearRequest) {
	a := &q.nearRequester
	if r.Wants {
		a.bootCount, a.requestedAt, a.receivedAt, a.grantDue = q.bootCount, sentAt, c.now, true
		c.wakePeer(q)
	}
	if r.Taken <= a.confirmedGrant {
		return
	}
	a.confirmedGrant = r.Taken
	for _, p := range c.activePartitions {
		if c.dropEndedNearLeases(p) {
			c.maybeRequestChange(p)
		}
	}
}

// dropEndedNearLeases forgets the leases that have ended, and resumes the commits that have waited for them. It reports whether there
// was such a lease.
func (c *Core) dropEndedNearLeases(p *partition) bool {
	before := len(p.nearHolders)
	if before == 0 {
		return false
	}
	p.nearHolders = slices.DeleteFunc(p.nearHolders, func(h nearLeaseHolder) bool { return !h.inUse(c.now) })
	if p.isPrimary() {
		c.advanceCommit(p)
	}
	return len(p.nearHolders) < before
}

// collectNearGrant returns the grant that is due to q; nil: none.
func (c *Core) collectNearGrant(q *peer) *NearGrant {
	a := &q.nearRequester
	if !a.grantDue {
		return nil
	}
	a.grantsSent++
	g := &NearGrant{Number: c.cfg.Boot<<bootShift + a.grantsSent, Boot: a.bootCount, AskedAt: a.requestedAt, Confirm: a.needsConfirm}
	a.grantDue, a.needsConfirm = false, false
	for _, p := range c.partitionList {
		if !c.canGrantNearLease(p, q) {
			continue
		}
		until := c.capToPrimaryLease(p, a.receivedAt.add(c.cfg.nearLeaseDuration()))
		if until <= c.now {
			continue
		}
		p.recordNearHolder(nearLeaseHolder{peer: q, expiresAt: until, grantNumber: g.Number})
		g.Leases = append(g.Leases, NearLease{
			Partition: p.id, Epoch: p.config.Epoch, Lasts: c.cfg.shortenForDrift(until - a.receivedAt),
			Committed: p.committed, Visible: p.applied, Unlocked: p.txnTable.UnlockedUpTo(p.applied),
		})
	}
	return g
}

// canGrantNearLease reports whether q gets near leases of p. A follower that is about to leave the in-sync set gets none, because
// commits would have to wait for their end.
func (c *Core) canGrantNearLease(p *partition, q *peer) bool {
	if p.role != rolePrimary || p.handover != nil || !c.isPromiseDurable(p) || !p.config.IsInSync(q.replica) {
		return false
	}
	return !q.sidelined && !q.leaving && !c.blocksCommits(p.member(q))
}

// capToPrimaryLease shortens a lease so that it ends before another replica can open p (rule 38). A joiner counts once it is about to
// be added. Otherwise it might never outlast the near leases.
func (c *Core) capToPrimaryLease(p *partition, until Time) Time {
	for i := range p.members {
		if m := &p.members[i]; m.inSync || (c.commitsAwaitJoiner(m) || c.isCaughtUp(p, m)) && !c.staysSidelined(p, m) {
			until = min(until, m.leaseUntil)
		}
	}
	return until
}

// outlastsNearLeases reports whether the joiner m, if it were added and promoted, would wait until all near leases have ended
// (rule 38).
func (c *Core) outlastsNearLeases(p *partition, m *member) bool {
	return m.leaseUntil >= c.nearLeasesExpireAt(p)
}

func (p *partition) recordNearHolder(h nearLeaseHolder) {
	for i := range p.nearHolders {
		if known := &p.nearHolders[i]; known.peer == h.peer {
			h.expiresAt = max(h.expiresAt, known.expiresAt) // the new grant may get lost
			*known = h
			return
		}
	}
	p.nearHolders = append(p.nearHolders, h)
}

// revokeNearLeases ends the leases of p early that this node would no longer grant.
func (c *Core) revokeNearLeases(p *partition) {
	for i := range p.nearHolders {
		if h := &p.nearHolders[i]; !h.revoked && h.inUse(c.now) && !c.canGrantNearLease(p, h.peer) {
			h.revoked = true
			c.reissueNearGrant(h.peer)
		}
	}
}

// reissueNearGrant sends q a grant that it has not asked for, and that it must confirm.
func (c *Core) reissueNearGrant(q *peer) {
	q.nearRequester.grantDue, q.nearRequester.needsConfirm = true, true
	c.wakePeer(q)
}

// commitWouldOmitNearHolder reports whether a commit would omit a replica that may still answer reads (rule 37). If so, it requests a tick
// for the end of that lease.
func (c *Core) commitWouldOmitNearHolder(p *partition) bool {
	for i := range p.nearHolders {
		h := &p.nearHolders[i]
		if m := p.member(h.peer); (m == nil || !m.inSync) && h.inUse(c.now) {
			c.requestTickAt(h.expiresAt)
			return true
		}
	}
	return false
}

// visibleSeqFor returns Append.Visible for q. An opening primary has made nothing visible: an earlier one may still answer reads.
func (c *Core) visibleSeqFor(p *partition, q *peer) uint64 {
	if p.role != rolePrimary || !c.mayHoldNearLeases(q) {
		return 0
	}
	return p.applied
}
