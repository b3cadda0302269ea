package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// copyOf returns a copy of the disk's files. It includes all written records, synced or not.
func (d *simDisk) copyOf() *simDisk {
	c := *d
	c.records, c.trims = slices.Clone(d.records), slices.Clone(d.trims)
	c.state, c.logs = make([]simState, len(d.state)), make([]*simLog, len(d.logs))
	c.flushed = make([]simState, len(d.flushed))
	for p := range d.flushed {
		c.flushed[p] = d.flushed[p].clone()
	}
	c.installed, c.jumped = maps.Clone(d.installed), maps.Clone(d.jumped)
	return &c
}

// copyDisks regularly copies the disk of a random node, for setBack.
func (w *world) copyDisks() {
	if w.healed {
		return
	}
	defer w.useOtherRand()()
	if n := pick(w, w.nodes...); n.up && !w.wasSetBack {
		n.copied, n.copiedLife = n.disk.copyOf(), n.life
	}
	w.after(w.between(100*time.Millisecond, time.Second), w.copyDisks)
}

// setBack cuts the power of all nodes. One of them restarts with an older copy of its disk, made since its last start.
// This happens only once in a run, because two such nodes can lose acknowledged writes.
func (w *world) setBack() {
	if w.healed || w.wasSetBack {
		return
	}
	defer w.useOtherRand()()
	i := slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.up && n.copied != nil && n.copiedLife == n.life })
	if i < 0 || !w.table.decides() {
		w.after(w.between(50*time.Millisecond, 500*time.Millisecond), w.setBack)
		return
	}
	w.wasSetBack = true
	w.saw(sawSetBack)
	for _, n := range w.nodes {
		n.crash()
	}
	old := w.nodes[i]
	generation := old.disk.generation
	w.logf(old, "is set back from %d records to %d", len(old.disk.records), len(old.copied.records))
	old.disk, old.copied = old.copied, nil
	old.disk.generation = generation // the simulator uses no generation number twice, unlike a real disk
	old.disk.begin()
	old.setBack, old.old = true, true
	for _, n := range w.nodes {
		w.after(w.between(time.Millisecond, pick(w, 50*time.Millisecond, time.Second)), n.start)
	}
}

// hear registers a node that may have forgotten its promises. The node uses no partition map from before its
// registration.
func (n *simNode) hear() {
	t := n.w.table
	t.reopen(n)
	n.step(&Configure{Partitions: append([]ring.Partition(nil), t.current...)})
}

// settingBack is a profile in which the power fails soon after writes, and a disk is set back.
func settingBack(p *profile) {
	deposing(p)
	p.setsBack, p.supervises = true, true
	p.configure, p.chaos = 50*time.Millisecond, 4*time.Second
}
