package replica

import (
	"maps"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// raiseVersions decides as coordinators do for a restore: the open primary of a partition without joiners becomes its only
// in-sync replica, and jumps. Unlike an override, no operator has accepted a single copy.
func (w *world) raiseVersions() {
	current := pick(w, w.table.current...)
	n := w.nodeOf(current.Primary)
	if !w.table.decides() || len(current.Joining) > 0 || !n.up || n.replica != current.Primary || w.table.intact(&current) < len(current.InSync) {
		return
	}
	at, open := n.core.PositionOf(current.ID)
	if !open || at.Epoch != current.Epoch {
		return
	}
	next, err := ring.Override(current, current.Epoch, current.Primary, at.Applied)
	if err != nil {
		w.fail("raise: %v", err)
	}
	next.SeqFloor = next.SeqFloor - ring.OverrideGap + overrideGap
	w.saw(sawRaise)
	w.logf(n, "has the versions of p%d raised", current.ID)
	w.ghost.raised[jumpKey{current.ID, next.SeqFloor}] = true
	w.table.decide(next)
}

// jumped records the data with which a primary has jumped. A joiner must repeat the jump with the same data.
func (g *ghost) jumped(n *simNode, key jumpKey) {
	values := n.disk.jumped[key].values
	if n.core.partitions[key.partition].isPrimary() {
		g.brought[key] = values
		return
	}
	g.w.saw(sawRepeatedJump)
	if !maps.Equal(values, g.brought[key]) {
		g.w.fail("partition %d: %s jumps with %v, and its primary with %v", key.partition, n.replica, values, g.brought[key])
	}
}

// jumpsWithAnyLog makes a joiner repeat a jump that it has only seen in the configuration.
func jumpsWithAnyLog(n *simNode, _ Event) {
	for _, p := range n.core.partitionList {
		if p.role == roleFollower && p.lastSeq < p.config.SeqFloor {
			p.jumpEpoch = p.config.Epoch
		}
	}
}

// enoughCopies checks rule 30 for an entry that a primary commits.
func (g *ghost) enoughCopies(p *partition, encoded []byte) {
	var e entry.Entry
	if !g.raised[jumpKey{p.id, p.config.SeqFloor}] || entry.Decode(encoded, &e) != nil {
		return
	}
	if !e.Request.IsZero() && e.Seq > p.config.SeqFloor && len(p.config.InSync) < g.w.profile.minInSync {
		g.w.fail("partition %d: write %d is committed on %d disks, and min_insync is %d", p.id, e.Seq, len(p.config.InSync), g.w.profile.minInSync)
	}
}

// raising is a profile in which the versions are raised again and again.
func raising(p *profile) {
	deposing(p)
	p.supervises, p.configure = true, 50*time.Millisecond
	p.often = (*world).raiseVersions
}

// acceptsOneCopy makes every partition behave as if an operator had recovered it.
func acceptsOneCopy(n *simNode, _ Event) {
	for _, p := range n.core.partitionList {
		p.config.Recovered = true
	}
}
