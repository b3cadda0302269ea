package replica

import (
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// era is the history of a partition from one override to the next. An override loses the committed entries that the
// chosen copy lacks. Apart from that, every era must be a correct history.
type era struct {
	floor     uint64
	committed map[uint64][]byte // keyed by seq: entries that any replica has committed
	highest   uint64
	logged    map[uint64]*entry.Entry // committed entries, by number of the operation
	expired   []*op                   // committed expiries
	unseen    []*op                   // expiries that no primary has applied
	kept      map[uint64]uint64       // keyed by number of the operation: seqs of the entries in the chosen copy
	initial   func() map[string]simValue
	opened    int64 // stamp; 0: not yet
}

// jumpKey identifies a jump.
type jumpKey struct {
	partition ring.PartitionID
	floor     uint64
}

func newEra(floor uint64) *era {
	return &era{
		floor: floor, committed: make(map[uint64][]byte), logged: make(map[uint64]*entry.Entry), kept: make(map[uint64]uint64),
		initial: func() map[string]simValue { return nil },
	}
}

func (g *ghost) newest(p ring.PartitionID) *era { return g.eras[p][len(g.eras[p])-1] }

// eraOf returns the era of a replica. A replica that does not know of an override is still in the era before it.
func (g *ghost) eraOf(p *partition) *era { return g.eraUpTo(p.id, p.config.SeqFloor) }

func (g *ghost) eraUpTo(p ring.PartitionID, floor uint64) *era {
	eras := g.eras[p]
	for i := len(eras) - 1; i > 0; i-- {
		if eras[i].floor <= floor {
			return eras[i]
		}
	}
	return eras[0]
}

// mayBegin begins an era once the log of the chosen copy is final. That is so if all entries and the promise are
// durable, or if the copy has already jumped. before is the commit point before this step.
func (g *ghost) mayBegin(n *simNode, p *partition, before uint64) {
	if !p.isPrimary() || p.config.SeqFloor <= g.newest(p.id).floor {
		return
	}
	last := before // for a copy that has jumped
	if n.core.needsSeqJump(p) {
		if !n.core.isPromiseDurable(p) || p.durableSeq != p.lastSeq || p.committed != p.lastSeq {
			return
		}
		last = p.lastSeq
	}
	g.begin(n, p, last)
}

// begin begins an era whose chosen copy holds entries up to last.
func (g *ghost) begin(n *simNode, p *partition, last uint64) {
	was, log := g.eraUpTo(p.id, last), n.disk.log(p.id)
	e := newEra(p.config.SeqFloor)
	e.highest = last
	for seq := uint64(1); seq <= last; seq++ {
		b := was.committed[seq] // the log may no longer hold applied entries
		if log.entries[seq-1] != nil {
			b = log.entries[seq-1]
		}
		if b == nil {
			continue
		}
		e.committed[seq] = b
		var decoded entry.Entry
		if err := entry.Decode(b, &decoded); err != nil {
			g.w.fail("partition %d: entry %d of the copy that was chosen: %v", p.id, seq, err)
		}
		if !decoded.Request.IsZero() {
			e.kept[requestNumber(decoded.Request)] = seq
		}
	}
	key := jumpKey{p.id, e.floor}
	e.initial = func() map[string]simValue { return g.brought[key] }
	if g.newest(p.id).highest > last {
		g.w.saw(sawLoss)
	}
	g.w.logf(n, "what is committed of p%d is cut to %d, of %d", p.id, last, g.newest(p.id).highest)
	g.eras[p.id] = append(g.eras[p.id], e)
}

// initially returns the state of a key at the beginning of the era.
func (e *era) initially(k int) keyState {
	v, ok := e.initial()[string(keyOf(k))]
	if !ok {
		return keyState{}
	}
	return keyState{exists: true, version: v.version, value: v.value, expires: v.expires}
}

// executed returns the entry of an operation with this version, from any era, or nil if there is none.
func (g *ghost) executed(o *op, version uint64) *entry.Entry {
	for _, era := range g.eras[o.partition] {
		if e := era.logged[o.number]; e != nil && e.Seq == version {
			return e
		}
	}
	return nil
}

// eraOfOp returns the era of an operation by its entry, or else by the time of its answer. Once a later era has opened,
// nodes answer operations of an earlier era only if these were logged in it.
func eraOfOp(eras []*era, o *op) (at int) {
	for i, era := range eras {
		if era.logged[o.number] != nil {
			return i
		}
		if era.opened != 0 && o.ret > era.opened {
			at = i
		}
	}
	return at
}

// overrideGap takes the place of ring.OverrideGap in runs. It is larger than the number of entries in a run, but small
// enough to keep a log in an array.
const overrideGap = 3000

// override crashes all in-sync copies of a partition, and an operator continues with an older copy. After that decision
// the crashed nodes return, with all their data or with empty disks.
func (w *world) override() {
	w.overrideOf(ring.PartitionID(w.rnd.IntN(len(w.table.current))), pick(w, 50*time.Millisecond, 2*time.Second))
}

// overrideOf is override for one partition. The decision comes within the given time.
func (w *world) overrideOf(id ring.PartitionID, within time.Duration) {
	current := w.table.current[id]
	var left []*simNode
	for _, n := range w.nodes {
		if n.up && !current.IsInSync(n.replica) {
			left = append(left, n)
		}
	}
	if len(left) == 0 || !w.table.decides() {
		return
	}
	chosen := pick(w, left...)
	var gone []*simNode
	for _, r := range current.InSync {
		if n := w.nodeOf(r); n.replica == r && n.up {
			n.crash()
			gone = append(gone, n)
		}
	}
	w.after(w.between(0, within), func() {
		w.decideOverride(id, chosen)
		for _, n := range gone {
			if w.profile.wipes && w.chance(0.3) && !n.up && w.table.spares(n) {
				n.wipe()
			}
			w.after(w.between(0, pick(w, 20*time.Millisecond, 2*time.Second)), n.start)
		}
	})
}

// decideOverride decides as coordinators do. It accepts the override only if all in-sync copies are still gone and the
// chosen copy is there.
func (w *world) decideOverride(id ring.PartitionID, chosen *simNode) {
	t := w.table
	current := t.current[id].Clone()
	if w.healed || !t.decides() || !chosen.up || current.IsInSync(chosen.replica) {
		return
	}
	for _, r := range current.InSync {
		if n := w.nodeOf(r); n.replica == r && n.up {
			return
		}
	}
	held := func(set []ring.Replica) (out []ring.Replica) {
		for _, r := range set {
			if w.nodeOf(r).replica == r {
				out = append(out, r)
			}
		}
		return out
	}
	current.InSync, current.Joining = held(current.InSync), held(current.Joining)
	known, gap := chosen.disk.log(id).last(), uint64(overrideGap)
	for _, n := range w.nodes {
		if n.up && !w.ablated().noGap {
			known = max(known, n.disk.log(id).last())
		}
	}
	if w.ablated().noGap {
		gap = 1
	}
	next, err := ring.Override(current, current.Epoch, chosen.replica, known)
	if err != nil {
		w.fail("override: %v", err)
	}
	next.SeqFloor = next.SeqFloor - ring.OverrideGap + gap
	next.Recovered = len(next.InSync) < w.profile.minInSync
	w.saw(sawOverride)
	w.logf(chosen, "is chosen by a person to be all of p%d", id)
	t.decide(next)
}

// overriding is a profile in which replicas are removed from the in-sync set, and then the others fail.
func overriding(p *profile) {
	deposing(p)
	p.overrides, p.supervises, p.trims = true, true, false
	p.minInSync = 1
	p.configure, p.sync, p.delay, p.lateChance = 50*time.Millisecond, 5*time.Millisecond, time.Millisecond, 0
	p.faultEvery = 200 * time.Millisecond
	p.often = func(w *world) {
		switch n := pick(w, w.nodes...); w.rnd.IntN(3) {
		case 0:
			w.override()
		case 1:
			w.isolate(n)
		default:
			w.table.change()
		}
	}
}

// abandoning is a profile in which a primary is deposed without learning of it, and an override drops all replicas that
// replaced it. No remaining node knows that the old primary may still answer reads.
func abandoning(p *profile) {
	overriding(p)
	p.nodes = 5
	p.removes, p.clients = true, 4
	p.configure, p.sync = 10*time.Millisecond, time.Millisecond
	p.faultEvery = 600 * time.Millisecond
	p.often = func(w *world) {
		current := w.table.current[w.rnd.IntN(len(w.table.current))]
		old, heir := w.nodeOf(current.Primary), w.nodeOf(pick(w, current.InSync...))
		if old == heir || !old.up {
			return
		}
		old.deafen(2 * time.Second)
		desired := current.Clone()
		desired.Primary, desired.InSync = heir.replica, without(desired.InSync, old.replica)
		w.table.try(current, desired)
		w.after(w.between(0, 20*time.Millisecond), func() { w.overrideOf(current.ID, 20*time.Millisecond) })
	}
}

// repeatingOver is a profile in which clients retry requests from before an override that got no answer.
func repeatingOver(p *profile) {
	overriding(p)
	p.loss = 0.05
	p.remembers, p.requests = 10*time.Second, 1<<20
}

// forgetsNothing makes a replica believe that it remembers all requests from before a jump.
func forgetsNothing(n *simNode, _ Event) {
	for _, p := range n.core.partitionList {
		if p.config.SeqFloor != 0 && p.requests.coversAfterSeq == p.config.SeqFloor {
			p.requests.coversAfterSeq = 0
		}
	}
}
