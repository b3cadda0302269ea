package replica

import "github.com/kringdb/kring/node/internal/entry"

// incomingSnapshot is a snapshot in progress on a joiner, at most one per partition.
//
// The switch to the snapshot moves this replica to Seq, whatever its log held. So no entry above Seq may have been
// acked to a primary that counts the ack. When a primary tells a joiner to fetch a snapshot, it has no ack from it
// above the message's PrevSeq (maxAckedSeq). The primary's log begins above maxAckedSeq, and its snapshot does not end
// before its log begins. From then on, an ack above maxAckedSeq makes the snapshot void, in every epoch. A joiner
// whose log has advanced needs no snapshot.
type incomingSnapshot struct {
	generation  uint32 // 0: loading has not begun
	maxAckedSeq uint64
	obsolete    bool       // the snapshot must be dropped
	installed   *Installed // the complete snapshot; it waits until no entry is being applied
}

// requestSnapshot requests a snapshot, because the primary's log no longer holds the next entry of this joiner.
func (c *Core) requestSnapshot(p *partition, a *Append) {
	if p.incomingSnapshot != nil || p.matchedSeq > a.PrevSeq || !p.config.IsJoining(c.cfg.Self) || c.leaving {
		return
	}
	p.incomingSnapshot = &incomingSnapshot{maxAckedSeq: a.PrevSeq}
	c.Out.Fetches = append(c.Out.Fetches, Fetch{Partition: p.id, Epoch: p.config.Epoch, From: p.config.Primary})
}

// maybeMarkSnapshotObsolete voids p's incoming snapshot if it is no longer needed. It is called whenever p.matchedSeq
// or the configuration has changed.
func (c *Core) maybeMarkSnapshotObsolete(p *partition) {
	if f := p.incomingSnapshot; f != nil && (p.matchedSeq > f.maxAckedSeq || !p.config.IsJoining(c.cfg.Self)) {
		f.obsolete = true
	}
}

func (c *Core) handleInstalling(ev *Installing) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incomingSnapshot == nil || ev.Generation == 0 {
		return
	}
	p.incomingSnapshot.generation = ev.Generation
	c.emitRecord(p, entry.Record{Kind: entry.RecordOpen, Generation: ev.Generation})
}

func (c *Core) handleInstalled(ev *Installed) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incomingSnapshot == nil || p.incomingSnapshot.generation != ev.Generation {
		ev.Ignored = true
		return
	}
	p.incomingSnapshot.installed = ev
	c.maybeSwitchToSnapshot(p)
}

func (c *Core) handleInstallFailed(ev *InstallFailed) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incomingSnapshot == nil || p.incomingSnapshot.generation != ev.Generation {
		return
	}
	c.dropSnapshot(p)
}

func (c *Core) dropSnapshot(p *partition) {
	if g := p.incomingSnapshot.generation; g != 0 {
		c.emitRecord(p, entry.Record{Kind: entry.RecordDrop, Generation: g})
	}
	p.incomingSnapshot = nil
	c.scheduleApply(p)
}

// awaitsSnapshotSwitch reports whether p waits for its switch to a snapshot. Meanwhile, TakeApplies returns none of its entries.
func (p *partition) awaitsSnapshotSwitch() bool {
	return p.incomingSnapshot != nil && p.incomingSnapshot.installed != nil
}

// maybeSwitchToSnapshot switches to an installed snapshot once no entry is being applied to the previous generation. Only a
// joiner switches, and only forwards. Any other snapshot is dropped.
func (c *Core) maybeSwitchToSnapshot(p *partition) {
	f := p.incomingSnapshot
	if f == nil || f.installed == nil || p.applying != p.applied {
		return
	}
	ev := f.installed
	given := ev.Seq < p.config.SeqFloor // dropped by an operator, together with the copy that it was made from
	if f.obsolete || given || p.role != roleFollower || ev.Seq <= f.maxAckedSeq || ev.Seq < p.committed || ev.Seq <= p.applied {
		c.dropSnapshot(p)
		return
	}
	p.incomingSnapshot = nil
	p.matchedSeq, p.mismatch = ev.Seq, false // acked once the record is durable
	c.switchGeneration(p, ev)
}

// switchGeneration makes a generation the current one and ends the log at its Seq.
func (c *Core) switchGeneration(p *partition, ev *Installed) {
	c.dropTail(p)
	p.logRewrites++
	p.applied, p.applying, p.committed, p.lastSeq, p.tailBase = ev.Seq, ev.Seq, ev.Seq, ev.Seq, ev.Seq
	p.durableSeq = 0 // it stays 0 until the record is durable: a crash before that returns to the previous generation
	p.epochStarts = p.epochStarts[:0]
	if ev.Seq > 0 {
		p.epochStarts = append(p.epochStarts, entry.EpochStart{Epoch: ev.SeqEpoch, First: ev.Seq})
	}
	p.hybridTime = max(p.hybridTime, ev.HybridTime)
	p.tailIndex, p.seqByIdempotencyKey, p.earliestExpiry = tailIndex{}, nil, 0
	c.requestIDs.installFromSnapshot(c.now, p, ev.Seq, ev.Requests)
	c.emitRecord(p, entry.Record{
		Kind: entry.RecordFlip, Generation: ev.Generation, Seq: ev.Seq, Epoch: ev.SeqEpoch, Payload: entry.EncodeFlip(ev.HybridTime),
	})
}
