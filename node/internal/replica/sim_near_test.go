package replica

import (
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// In half of the runs, clients also read from followers. These reads enter the history like any other. But a lease that is wrong
// for a few milliseconds would rarely meet one. So whenever the visible state or a follower's state changes, a probe also asks
// each follower for each key.

// goNear adds the readers and the faults that near reads need.
func (w *world) goNear() {
	w.visible = make([]simState, w.profile.partitions)
	if w.without == nil && w.chance(0.2) {
		pick(w, w.nodes...).ignoresNear = true
	}
	if w.chance(0.5) { // the largest drift
		for _, n := range w.nodes {
			n.setRate(1 + pick(w, -1.0, 1.0)*DefaultConfig().Drift/2)
		}
	}
	reader := newClientOf(w)
	w.clients = append(w.clients, reader)
	w.after(0, reader.readNear)
	if !w.profile.calm {
		w.after(w.between(0, time.Second), w.holdApplies)
	}
}

// readNear sends near reads to random nodes, one after the other.
func (c *client) readNear() {
	w := c.w
	if c.stopped {
		return
	}
	key := w.rnd.IntN(w.profile.keys)
	c.begin(&op{kind: opGet, near: true, key: key, partition: w.partitionOf(key)}, func() {
		w.after(w.between(0, w.profile.think), c.readNear)
	})
}

// holdApplies makes a random node apply nothing for a while, as for a backup, again and again.
func (w *world) holdApplies() {
	if w.healed {
		return
	}
	n, lasts := pick(w, w.nodes...), w.between(0, pick(w, 20*time.Millisecond, 500*time.Millisecond))
	w.logf(n, "applies nothing for %v", lasts)
	n.holds = true
	w.after(lasts, func() {
		n.holds = false
		n.applySoon()
		w.after(w.between(0, 2*time.Second), w.holdApplies)
	})
}

// echoNear delivers some requests and grants again, much later. Their receiver may have restarted meanwhile.
func (w *world) echoNear(l *link, f *Frame) {
	if f.NearRequest == nil && f.NearGrant == nil {
		return
	}
	if f.NearGrant != nil && f.NearGrant.Confirm {
		w.saw(sawRevocation)
	}
	if w.healed || !w.chance(max(0.1, w.profile.echoes)) {
		return
	}
	life := l.from.life
	w.after(w.between(0, pick(w, 30*time.Millisecond, time.Second)), func() {
		if l.from.life == life {
			w.deliver(l, &Frame{SentAt: f.SentAt, NearRequest: f.NearRequest, NearGrant: f.NearGrant}, w.now)
		}
	})
}

// checkNearRead counts the result of a client's read, and checks what the history cannot show.
func (n *simNode) checkNearRead(r *Read) {
	switch {
	case !r.Near:
	case r.Result == ReadWaits:
		n.w.fail("a near read waits on %s", n.replica.Node)
	case r.Result == ReadAllowed && r.ExpiresMillis != 0 && r.ExpiresMillis <= n.wall():
		n.w.fail("a near read on %s returns %s after its expiry", n.replica.Node, r.Key)
	case r.Result == ReadAllowed:
		n.w.saw(sawNearRead)
	case r.NearRefusal == NearWritten:
		n.w.saw(sawNearWritten)
	case r.NearRefusal == NearExpired:
		n.w.saw(sawNearExpired)
	}
}

// checkNear probes the followers after an event that may have changed the visible state, or what n would answer.
func (n *simNode) checkNear(ev Event) {
	w := n.w
	if w.visible == nil {
		return
	}
	_, applied := ev.(*Applied)
	received, _ := ev.(*Received)
	for _, p := range n.core.partitionList {
		switch state := &n.disk.state[p.id]; {
		case p.role == rolePrimary && p.applied > w.visible[p.id].applied && state.applied == p.applied:
			w.visible[p.id] = state.clone()
			for _, other := range w.nodes {
				other.probe(p.id)
			}
		case applied || received != nil && received.Frame.NearGrant != nil:
			n.probe(p.id)
		}
	}
}

// probe checks that each key for which n would answer a near read now has its visible value there. It changes nothing.
func (n *simNode) probe(id ring.PartitionID) {
	if !n.up || n.core.partitions[id] == nil || n.core.partitions[id].nearReads == nil {
		return
	}
	w, core := n.w, n.core
	defer func(now Time) { core.now = now }(core.now)
	core.now = n.clock() + 1
	for key := int(id); key < w.profile.keys; key += w.profile.partitions {
		r := &Read{Partition: id, Near: true, ReadAt: core.now, Key: keyOf(key)}
		undo := w.without.before(n, r)
		refusal := core.nearRefusal(core.partitions[id], r)
		if undo != nil {
			undo()
		}
		if refusal != 0 {
			continue
		}
		if w.decidedElsewhere(id, r.Key) {
			w.fail("a near read on %s would return %s without the write of a transaction that is visible in its home", n.replica.Node, r.Key)
		}
		own, _ := n.disk.read(id, r.Key)
		if visible := w.visible[id].values[string(r.Key)]; own != visible {
			w.fail("a near read on %s would return version %d of %s, and the primary version %d", n.replica.Node, own.version, r.Key, visible.version)
		}
	}
}

// decidedElsewhere reports whether a visible decision commits a write of key that this partition has only prepared. After an
// override, nothing is promised for transactions.
func (w *world) decidedElsewhere(id ring.PartitionID, key []byte) bool {
	writes := func(held entry.Entry) bool { return held.ChangeOf(key) != nil }
	for _, prepare := range w.visiblePending(id) {
		if prepare.Op != entry.OpPrepare || !slices.ContainsFunc(prepare.Run.Held, writes) || w.seen[sawOverride] > 0 {
			continue
		}
		for _, decision := range w.visiblePending(prepare.Run.ID.Home) {
			if slices.Contains(decision.Run.Votes, entry.Vote{Partition: id, Seq: prepare.Seq}) {
				return true
			}
		}
	}
	return false
}

// visiblePending returns the locks and decisions in the visible state of a partition.
func (w *world) visiblePending(id ring.PartitionID) []entry.Entry {
	all := make([]entry.Entry, len(w.visible[id].pending))
	for i, pending := range w.visible[id].pending {
		if err := entry.Decode(pending.encoded, &all[i]); err != nil {
			w.fail("partition %d: slot %d: %v", id, pending.slot, err)
		}
	}
	return all
}
