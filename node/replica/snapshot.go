package replica

import "github.com/kringdb/kring/node/entry"

// incoming is a snapshot in progress on a joiner, at most one per partition.
//
// The switch to the snapshot moves this replica to Seq, whatever its log held. So no entry above Seq may have been
// acked to a primary that counts the ack. When a primary tells a joiner to fetch a snapshot, it has no ack from it
// above the message's PrevSeq (cap). The primary's log begins above cap, and its snapshot does not end before its log
// begins. From then on, an ack above cap makes the snapshot void, in every epoch. A joiner whose log has advanced needs no
// snapshot.
type incoming struct {
	generation uint32 // 0: loading has not begun
	cap        uint64
	void       bool       // the snapshot must be dropped
	ready      *Installed // the complete snapshot; it waits until no entry is being applied
}

// wantSnapshot requests a snapshot, because the primary's log no longer holds the next entry of this joiner.
func (c *Core) wantSnapshot(p *partition, a *Append) {
	if p.incoming != nil || p.matched > a.PrevSeq || !p.config.IsJoining(c.cfg.Self) || c.leaving {
		return
	}
	p.incoming = &incoming{cap: a.PrevSeq}
	c.Out.Fetches = append(c.Out.Fetches, Fetch{Partition: p.id, Epoch: p.config.Epoch, From: p.config.Primary})
}

// voidSnapshot voids p's incoming snapshot if it is no longer needed. It is called whenever p.matched or the configuration has
// changed.
func (c *Core) voidSnapshot(p *partition) {
	if f := p.incoming; f != nil && (p.matched > f.cap || !p.config.IsJoining(c.cfg.Self)) {
		f.void = true
	}
}

func (c *Core) installing(ev *Installing) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incoming == nil || ev.Generation == 0 {
		return
	}
	p.incoming.generation = ev.Generation
	c.record(p, entry.Record{Kind: entry.RecordOpen, Generation: ev.Generation})
}

func (c *Core) installed(ev *Installed) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incoming == nil || p.incoming.generation != ev.Generation {
		ev.Ignored = true
		return
	}
	p.incoming.ready = ev
	c.flipIfReady(p)
}

func (c *Core) installFailed(ev *InstallFailed) {
	p := c.partitions[ev.Partition]
	if p == nil || p.incoming == nil || p.incoming.generation != ev.Generation {
		return
	}
	c.dropSnapshot(p)
}

func (c *Core) dropSnapshot(p *partition) {
	if g := p.incoming.generation; g != 0 {
		c.record(p, entry.Record{Kind: entry.RecordDrop, Generation: g})
	}
	p.incoming = nil
	c.applySoon(p)
}

// flipping reports whether p waits for its switch to a snapshot. Meanwhile, TakeApplies returns none of its entries.
func (p *partition) flipping() bool { return p.incoming != nil && p.incoming.ready != nil }

// flipIfReady switches to an installed snapshot once no entry is being applied to the previous generation. Only a
// joiner switches, and only forwards. Any other snapshot is dropped.
func (c *Core) flipIfReady(p *partition) {
	f := p.incoming
	if f == nil || f.ready == nil || p.queued != p.applied {
		return
	}
	ev := f.ready
	given := ev.Seq < p.config.SeqFloor // dropped by an operator, together with the copy that it was made from
	if f.void || given || p.role != roleFollower || ev.Seq <= f.cap || ev.Seq < p.committed || ev.Seq <= p.applied {
		c.dropSnapshot(p)
		return
	}
	p.incoming = nil
	p.matched, p.mismatch = ev.Seq, false // acked once the record is durable
	c.flipTo(p, ev)
}

// flipTo makes a generation the current one and ends the log at its Seq.
func (c *Core) flipTo(p *partition, ev *Installed) {
	c.dropTail(p)
	p.rewrites++
	p.applied, p.queued, p.committed, p.last, p.tailBase = ev.Seq, ev.Seq, ev.Seq, ev.Seq, ev.Seq
	p.durable = 0 // until the record is durable: a crash before that returns to the previous generation
	p.epochs = p.epochs[:0]
	if ev.Seq > 0 {
		p.epochs = append(p.epochs, entry.EpochStart{Epoch: ev.SeqEpoch, First: ev.Seq})
	}
	p.hybrid = max(p.hybrid, ev.HybridTime)
	p.tailIndex, p.idempotent, p.expiresFrom = tailIndex{}, nil, 0
	c.ids.install(c.now, p, ev.Seq, ev.Requests)
	c.record(p, entry.Record{
		Kind: entry.RecordFlip, Generation: ev.Generation, Seq: ev.Seq, Epoch: ev.SeqEpoch, Payload: entry.EncodeFlip(ev.HybridTime),
	})
}
