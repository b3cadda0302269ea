package replica

// A hanging disk holds up every write of the partitions that have it in sync. It is removed from these sets, like a
// node that does not answer. Nothing is lost, because it returns as a joiner. But this happens only if another disk has
// meanwhile synced what the hanging one has not. If all disks are equally slow, as on a busy machine, a removal would
// help no client.
//
// What a joiner lacks says nothing about its disk. Its pace may hold it back, or it may wait for its turn to load a
// snapshot. Neither does an entry that is still on the link.
//
// A node has one log, so its disk hangs for all of its partitions or for none. A new ack from a peer, in any of them,
// shows that its disk does not hang.

// detectStuckDisks compares at every tick what peers have acked with what this disk has synced.
func (c *Core) detectStuckDisks() {
	self := c.isLocalDiskStuck()
	for _, q := range c.peerList {
		q.lagging, q.queueDelay = false, 0
	}
	proven := false
	for _, p := range c.activePartitions {
		for i := range p.members {
			m := &p.members[i]
			arrived := m.resent || !m.inTransit(&c.cfg)
			m.peer.lagging = m.peer.lagging || m.inSync && m.match < p.durableSeq && !p.awaitingLogEnds && arrived
			m.recordQueueDelay(p, c.now)
			if self && m.match > p.durableSeq {
				m.peer.aheadDuringStallAt, proven = c.syncProgressAt, true
			}
		}
	}
	for _, q := range c.peerList {
		switch {
		case !q.lagging:
			q.laggingSince = 0
		case q.laggingSince == 0:
			q.laggingSince = c.now
		}
		before := q.diskStuck
		q.diskStuck = q.lagging && c.now-max(q.laggingSince, c.awakeSince) >= Time(c.cfg.StuckAfter) && !q.acksMayBeQueued(&c.cfg, c.now)
		if q.diskStuck && !before {
			c.activateSharedPartitions(q)
		}
	}
	if proven && c.handledDiskStallAt != c.syncProgressAt {
		c.handledDiskStallAt = c.syncProgressAt
		for _, p := range c.partitionList {
			if p.role == rolePrimary {
				c.activate(p)
			}
		}
	}
}

// activateSharedPartitions activates the partitions that have q in sync.
func (c *Core) activateSharedPartitions(q *peer) {
	for _, p := range c.partitionList {
		if m := p.member(q); m != nil && m.inSync {
			c.activate(p)
		}
	}
}

// isSilentOrStuck reports whether q holds up all commits of the partitions that have it in sync.
func (c *Core) isSilentOrStuck(q *peer) bool { return c.isSilent(q) || q.diskStuck }

// blocksCommits reports whether m holds up all commits of its partition.
func (c *Core) blocksCommits(m *member) bool { return m.lostCommitted || c.isSilentOrStuck(m.peer) }

// describeBlocker returns why m holds up commits, for operators.
func (c *Core) describeBlocker(m *member) string {
	switch {
	case c.isSilent(m.peer):
		return "does not answer"
	case m.lostCommitted:
		return "lacks committed entries: its data directory was replaced by an older copy"
	}
	return "syncs nothing"
}

// hasBlockingMember reports whether an effective in-sync member holds up p's commits.
func (c *Core) hasBlockingMember(p *partition) bool {
	for i := range p.members {
		if m := &p.members[i]; m.inSync && c.blocksCommits(m) {
			return true
		}
	}
	return false
}

// isLocalDiskStuck reports whether this disk has synced nothing for Config.StuckAfter although records wait.
func (c *Core) isLocalDiskStuck() bool {
	return c.syncedPosition < c.emittedPosition && c.now-max(c.syncProgressAt, c.awakeSince) >= Time(c.cfg.StuckAfter)
}

// handOverIfDiskStuck begins to hand over an open partition if this disk hangs and the in-sync set can do without it. The
// successor is a replica whose disk has synced more meanwhile. The handover does not wait for logged entries. Those
// that have reached the successor are committed there, and retries of their requests find them.
func (c *Core) handOverIfDiskStuck(p *partition) bool {
	if p.role != rolePrimary || !c.isLocalDiskStuck() || !c.canLeaveInSync(p) {
		return false
	}
	to := c.pickSuccessorAmong(p, func(m *member) bool { return m.peer.aheadDuringStallAt == c.syncProgressAt && !m.peer.diskStuck })
	if to.IsZero() {
		return false
	}
	c.beginHandover(p, to, true)
	return true
}
