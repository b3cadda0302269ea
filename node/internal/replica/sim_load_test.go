package replica

import (
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// slowReads reports whether the nodes read their disks in the background, as package node does. Ablations keep the reads inside
// the step, because their hooks change one event.
func (w *world) slowReads() bool { return w.without == nil }

// unreadDisk fails the run if the core reads it during a step.
type unreadDisk struct{ *simDisk }

func (d unreadDisk) State(p ring.PartitionID, key []byte, _ bool) (State, error) {
	d.w.fail("the core reads the key %s of partition %d during a step", key, p)
	return State{}, nil
}

func (d unreadDisk) Kept(p ring.PartitionID, _ []byte) (Kept, bool, error) {
	d.w.fail("the core reads an answer of partition %d during a step", p)
	return Kept{}, false, nil
}

func (d unreadDisk) Entries(p ring.PartitionID, _, _ uint64, _ int) ([][]byte, error) {
	d.w.fail("the core reads the log of partition %d during a step", p)
	return nil, nil
}

func (d unreadDisk) Pending(p ring.PartitionID) ([]*entry.Entry, error) {
	d.w.fail("the core reads the locks of partition %d during a step", p)
	return nil, nil
}

func (n *simNode) startLoads() {
	for _, l := range n.core.Out.Loads {
		n.load(l)
	}
	n.core.Out.Loads = nil
}

// load runs a read of the core. Entries are applied before it, and between it and its result.
func (n *simNode) load(l *Load) {
	delay := func() time.Duration {
		return n.w.between(0, pick(n.w, 100*time.Microsecond, 100*time.Microsecond, 3*time.Millisecond, 30*time.Millisecond))
	}
	n.after(delay(), func() {
		l.Run(n.disk)
		n.after(delay(), func() { n.step(l) })
	})
}
