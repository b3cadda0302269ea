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

// lookAtDisks compares at every tick what peers have acked with what this disk has synced.
func (c *Core) lookAtDisks() {
	self := c.selfStuck()
	for _, q := range c.order {
		q.lags, q.queue = false, 0
	}
	proven := false
	for _, p := range c.active {
		for i := range p.members {
			m := &p.members[i]
			arrived := m.repeated || !m.inTransit(&c.cfg)
			m.peer.lags = m.peer.lags || m.inSync && m.match < p.durable && !p.asksEnds && arrived
			m.noteQueue(p, c.now)
			if self && m.match > p.durable {
				m.peer.proven, proven = c.moved, true
			}
		}
	}
	for _, q := range c.order {
		switch {
		case !q.lags:
			q.lagsSince = 0
		case q.lagsSince == 0:
			q.lagsSince = c.now
		}
		before := q.stuck
		q.stuck = q.lags && c.now-max(q.lagsSince, c.awake) >= Time(c.cfg.StuckAfter) && !q.acksMayBeQueued(&c.cfg, c.now)
		if q.stuck && !before {
			c.activateShared(q)
		}
	}
	if proven && c.gaveAway != c.moved {
		c.gaveAway = c.moved
		for _, p := range c.all {
			if p.role == rolePrimary {
				c.activate(p)
			}
		}
	}
}

// activateShared activates the partitions that have q in sync.
func (c *Core) activateShared(q *peer) {
	for _, p := range c.all {
		if m := p.member(q); m != nil && m.inSync {
			c.activate(p)
		}
	}
}

// hinders reports whether q holds up all commits of the partitions that have it in sync.
func (c *Core) hinders(q *peer) bool { return c.silent(q) || q.stuck }

// holdsUp reports whether m holds up all commits of its partition.
func (c *Core) holdsUp(m *member) bool { return m.setBack || c.hinders(m.peer) }

// trouble returns why m holds up commits, for operators.
func (c *Core) trouble(m *member) string {
	switch {
	case c.silent(m.peer):
		return "does not answer"
	case m.setBack:
		return "lacks committed entries: its data directory was replaced by an older copy"
	}
	return "syncs nothing"
}

// hindered reports whether an effective in-sync member holds up p's commits.
func (c *Core) hindered(p *partition) bool {
	for i := range p.members {
		if m := &p.members[i]; m.inSync && c.holdsUp(m) {
			return true
		}
	}
	return false
}

// selfStuck reports whether this disk has synced nothing for Config.StuckAfter although records wait.
func (c *Core) selfStuck() bool {
	return c.synced < c.position && c.now-max(c.moved, c.awake) >= Time(c.cfg.StuckAfter)
}

// giveAway begins to hand over an open partition if this disk hangs and the in-sync set can do without it. The
// successor is a replica whose disk has synced more meanwhile. The handover does not wait for logged entries. Those
// that have reached the successor are committed there, and retries of their requests find them.
func (c *Core) giveAway(p *partition) bool {
	if p.role != rolePrimary || !c.selfStuck() || !c.mayShrink(p) {
		return false
	}
	to := c.heirAmong(p, func(m *member) bool { return m.peer.proven == c.moved && !m.peer.stuck })
	if to.IsZero() {
		return false
	}
	c.close(p, to, true)
	return true
}
