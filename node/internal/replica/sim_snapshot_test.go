package replica

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// fetch sends one snapshot from the primary in steps. Each step may fail because a node crashes or a link is cut,
// or at random.
func (n *simNode) fetch(f Fetch) {
	w := n.w
	n.w.logf(n, "  asks %s for a snapshot of p%d", f.From.Node, f.Partition)
	n.after(w.between(time.Millisecond, 10*time.Millisecond), func() {
		from := w.nodeOf(f.From)
		if !w.reach(n, from) || from.replica != f.From || !from.isPrimary(f.Partition) {
			n.step(&InstallFailed{Partition: f.Partition, Epoch: f.Epoch})
			return
		}
		s := from.disk.state[f.Partition].clone()
		s.shared = true
		t := &sending{
			n: n, from: from, life: from.life, fetch: f, state: s,
			seqEpoch: from.disk.epochOf(f.Partition, s.applied), requests: from.core.Requests(f.Partition),
		}
		w.saw(sawSnapshot)
		w.logf(from, "gives %s a snapshot of p%d, up to %d", n.replica.Node, f.Partition, s.applied)
		n.after(w.between(0, 20*time.Millisecond), t.begin)
	})
}

// epochOf returns the epoch in which an applied entry was written.
func (d *simDisk) epochOf(p ring.PartitionID, seq uint64) ring.Epoch {
	if seq == 0 {
		return 0
	}
	return d.log(p).epochs[seq-1]
}

func (n *simNode) isPrimary(id ring.PartitionID) bool {
	p := n.core.partitions[id]
	return p != nil && p.isPrimary()
}

// sending is one snapshot on its way to a joiner.
type sending struct {
	n, from    *simNode
	life       int // life of from when the snapshot began
	fetch      Fetch
	generation uint32
	state      simState
	seqEpoch   ring.Epoch
	requests   [][]byte
}

func (t *sending) begin() {
	if t.broken() || t.state.applied == 0 {
		t.fail()
		return
	}
	t.generation = t.n.disk.openGeneration()
	t.n.step(&Installing{Partition: t.fetch.Partition, Epoch: t.fetch.Epoch, Generation: t.generation})
	t.next(t.n.w.rnd.IntN(4))
}

// next runs one step of the snapshot. left is the number of steps after it.
func (t *sending) next(left int) {
	w := t.n.w
	t.n.after(w.between(0, w.profile.snapshotStep), func() {
		switch {
		case t.broken() || !w.healed && w.chance(0.05):
			t.fail()
		case left > 0:
			t.next(left - 1)
		default:
			t.n.disk.finish(t.generation, t.state)
			t.n.step(&Installed{
				Partition: t.fetch.Partition, Epoch: t.fetch.Epoch, Generation: t.generation,
				Seq: t.state.applied, SeqEpoch: t.seqEpoch, HybridTime: t.state.hybrid, Requests: t.requests,
			})
		}
	})
}

func (t *sending) broken() bool {
	return t.from.life != t.life || !t.n.w.reach(t.n, t.from)
}

func (t *sending) fail() {
	t.n.w.saw(sawBroken)
	t.n.step(&InstallFailed{Partition: t.fetch.Partition, Epoch: t.fetch.Epoch, Generation: t.generation})
}

// reach reports whether two nodes can talk to each other both ways.
func (w *world) reach(a, b *simNode) bool {
	return a != nil && b != nil && a.up && b.up && !w.links[a.index][b.index].cut && !w.links[b.index][a.index].cut
}
