package replica

import "github.com/kringdb/kring/node/entry"

// Jumps. If all in-sync copies of a partition are lost, an operator can choose one remaining copy by an override
// (ring.Override). This copy becomes the primary and the only in-sync replica. It logs nothing at or below the
// configuration's SeqFloor, because lost entries may have used versions up to there. So before it opens, its log jumps:
// it continues above the floor, and the data stays.
//
// Only an opening primary that is alone in its in-sync set jumps, so no other log has to agree with it. All entries of
// its log are committed once they are durable here. (Rule 7 requires a no-op because other replicas may hold another
// log.) The primary sends no message of the epoch before the jump. Every replica that enters the in-sync set later has
// acked an entry above the floor, and so has every later primary. So a log that ends at or below the floor belongs to
// the chosen copy, or to a copy that no longer counts.
//
// The lost copies may have granted a lease to an earlier primary just before they were lost. No remaining replica knows
// when that lease ends. So the chosen copy waits as if it had granted the lease itself (rule 12).
//
// Returning replicas may hold lost entries, and may even know them to be committed. These entries never become part of
// this log. The primary's log begins at the floor, above everything that returning replicas have. So no message from it
// continues their logs. They have to fetch a snapshot, which replaces all their data (rules 8 and 10).

// outdated reports whether this replica's data may belong to a history that an operator has dropped. In that case
// nothing in it is known to agree with the primary's log, not even committed entries.
func (p *partition) outdated() bool { return p.committed < p.config.SeqFloor }

// jumping reports whether this node is p's primary and has to jump before anything else happens in the epoch.
func (c *Core) jumping(p *partition) bool {
	return p.role == roleOpening && p.last < p.config.SeqFloor && len(p.config.InSync) == 1
}

// jumpIfReady jumps once all entries of the log are durable, and thereby committed, and applied. It is called whenever
// one of these steps may be complete. After the jump, the epoch begins like any other.
func (c *Core) jumpIfReady(p *partition) {
	c.flipIfReady(p) // only drops: a complete snapshot of an earlier epoch would block applying
	if !c.canAck(p) || p.durable != p.last {
		return
	}
	c.commitTo(p, p.last)
	if p.applied != p.last {
		return
	}
	from, floor := p.last, p.config.SeqFloor
	p.tail.cut(0)
	p.tailIndex = tailIndex{}
	p.rewrites++
	p.applied, p.queued, p.committed, p.last, p.tailBase = floor, floor, floor, floor, floor
	p.durable = from // until the record is durable
	for i := range p.members {
		p.members[i].seen = floor // a joiner need not keep up with the skipped seqs
	}
	p.epochs = append(p.epochs[:0], entry.EpochStart{Epoch: p.config.Epoch, First: floor})
	c.record(p, entry.Record{Kind: entry.RecordJump, Seq: floor, Epoch: p.config.Epoch, Payload: entry.EncodeJump(from)})
	c.ids.forgetAll(p, floor) // a retry may belong to a lost entry, so its outcome is unknown
	c.beginEpoch(p)
}
