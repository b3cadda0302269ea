package replica

import (
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Jumps. If all in-sync copies of a partition are lost, an operator can choose one remaining copy by an override
// (ring.Override). This copy becomes the primary and the only in-sync replica. It logs nothing at or below the
// configuration's SeqFloor, because lost entries may have used versions up to there. So before it opens, its log jumps:
// it continues above the floor, and the data stays.
//
// Only an opening primary that is alone in its in-sync set jumps, so no other log has to agree with it. All entries of
// its log are committed once they are durable here. (Rule 7 requires a no-op because other replicas may hold another
// log.) The primary sends no message of the epoch before the jump is durable. Every replica that enters the in-sync set
// later has acked an entry above the floor, and so has every later primary. So a log that ends at or below the floor
// belongs to the chosen copy, or to a copy that no longer counts.
//
// The lost copies may have granted a lease to an earlier primary just before they were lost. No remaining replica knows
// when that lease ends. So the chosen copy waits as if it had granted the lease itself (rule 12).
//
// Returning replicas may hold lost entries, and may even know them to be committed. These entries never become part of
// this log. The primary's log begins at the floor, above everything that returning replicas have. So no message from it
// continues their logs. They have to fetch a snapshot, which replaces all their data (rules 8 and 10).
//
// A restore raises versions with the same change, but chooses the open primary. Then nothing is lost, and no other primary has a
// lease. The logs of the former in-sync followers are prefixes of the primary's log. So each of them gets the entries that it may
// lack, and repeats the jump over its own data. The partition takes writes again after a few syncs, however large it is. A joiner
// that cannot repeat the jump fetches a snapshot.

// isBelowSeqFloor reports whether this replica's data may belong to a history that an operator has dropped. In that case
// nothing in it is known to agree with the primary's log, not even committed entries.
func (p *partition) isBelowSeqFloor() bool { return p.committed < p.config.SeqFloor }

// needsSeqJump reports whether this node is p's primary and has to jump before anything else happens in the epoch.
func (c *Core) needsSeqJump(p *partition) bool {
	return p.role == roleOpening && p.lastSeq < p.config.SeqFloor && len(p.config.InSync) == 1
}

// maybeJumpAsPrimary jumps once all entries of the log are durable, and thereby committed, and applied. It is called whenever
// one of these steps may be complete. After the jump, the epoch begins like any other.
func (c *Core) maybeJumpAsPrimary(p *partition) {
	c.maybeSwitchToSnapshot(p) // only drops: a complete snapshot of an earlier epoch would block applying
	if !c.tryJumpToSeqFloor(p, p.config.Epoch) {
		return
	}
	for i := range p.members {
		p.members[i].spentCredits = p.catchUpCredits() // a joiner need not keep up with the skipped seqs
	}
	c.beginEpoch(p)
}

// tryJumpToSeqFloor commits the whole log once it is durable, and continues it at the floor once it is applied. It reports whether the log has
// jumped.
func (c *Core) tryJumpToSeqFloor(p *partition, epoch ring.Epoch) bool {
	if !c.isPromiseDurable(p) || p.durableSeq != p.lastSeq {
		return false
	}
	c.commitTo(p, p.lastSeq)
	if p.applied != p.lastSeq {
		return false
	}
	from, floor := p.lastSeq, p.config.SeqFloor
	p.tail.truncate(0)
	p.tailIndex = tailIndex{}
	p.logRewrites++
	p.applied, p.applying, p.committed, p.lastSeq, p.tailBase = floor, floor, floor, floor, floor
	p.durableSeq = from // it stays there until the record is durable
	p.epochStarts = append(p.epochStarts[:0], entry.EpochStart{Epoch: epoch, First: floor})
	c.emitRecord(p, entry.Record{Kind: entry.RecordJump, Seq: floor, Epoch: epoch, Payload: entry.EncodeJump(from)})
	c.requestIDs.forgetAll(p, floor) // a retry may belong to a lost entry, so its outcome is unknown
	return true
}

// preJumpTail is the end of the primary's log before a jump. The jump removes these entries from the log.
type preJumpTail struct {
	prevSeq   uint64
	prevEpoch ring.Epoch
	entries   []Encoded
	bytes     int
	jumpEpoch ring.Epoch
}

// fill returns a with this tail as its entries.
func (t *preJumpTail) fill(a Append) Append {
	a.PrevSeq, a.PrevEpoch, a.Entries, a.JumpEpoch = t.prevSeq, t.prevEpoch, t.entries, t.jumpEpoch
	return a
}

// raiseSeqFloor begins an epoch with a higher floor, which directly follows an epoch of this open primary.
func (c *Core) raiseSeqFloor(p *partition, config ring.Partition) {
	// In-sync followers have every committed entry. If the later ones exceed a frame, they probably have the older of those too.
	b := &preJumpTail{prevSeq: p.lastSeq, jumpEpoch: config.Epoch}
	for ; b.prevSeq > max(p.committed, p.tailBase) && b.bytes < c.cfg.MaxFrameBytes; b.prevSeq-- {
		encoded := p.tail.at(int(b.prevSeq - p.tailBase - 1)).bytes
		b.entries, b.bytes = append(b.entries, Encoded{Bytes: encoded}), b.bytes+len(encoded)
	}
	slices.Reverse(b.entries)
	b.prevEpoch = p.epochAt(b.prevSeq)
	before, granted := p.config, p.leaseGrantedUntil
	c.promiseEpoch(p, config)
	c.becomePrimary(p) // the jump waits until the promise is durable
	p.leaseGrantedUntil = granted
	for i := range p.members {
		if m := &p.members[i]; c.needsSeqJump(p) && before.IsInSync(m.peer.replica) {
			m.preJumpTail = b
		}
	}
}

// receiveSeqJump records that this joiner's log equals the log from which the primary has jumped, if a says so.
func (c *Core) receiveSeqJump(p *partition, a *Append) {
	if a.JumpEpoch == 0 || a.JumpEpoch > a.Epoch || a.JumpEpoch < p.epochAt(p.lastSeq) { // the last two are bugs of the sender
		return
	}
	if end := a.PrevSeq + uint64(len(a.Entries)); p.lastSeq == end && p.matchedSeq == end && p.incomingSnapshot == nil {
		p.jumpEpoch = a.JumpEpoch
		c.maybeJumpAsJoiner(p)
	}
}

// hasPendingSeqJump reports whether this joiner is about to repeat its primary's jump. Meanwhile it sends no ack, because the primary
// would answer with an entry above the floor, and then with a snapshot.
func (p *partition) hasPendingSeqJump() bool {
	return p.jumpEpoch != 0 && p.lastSeq < p.config.SeqFloor
}

// maybeJumpAsJoiner is maybeJumpAsPrimary for a joiner.
func (c *Core) maybeJumpAsJoiner(p *partition) {
	if p.hasPendingSeqJump() && c.tryJumpToSeqFloor(p, p.jumpEpoch) {
		p.matchedSeq, p.mismatch = p.lastSeq, false // acked once the record is durable
		c.maybeMarkSnapshotObsolete(p)
	}
}
