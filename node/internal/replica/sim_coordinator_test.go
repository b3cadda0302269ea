package replica

import (
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// toyCoordinator decides configurations by the rules of package ring and sends them to the nodes, late and out of
// order. It decides the changes that cores request, replaces failed primaries, and adds joiners to partitions.
type toyCoordinator struct {
	w       *world
	current []ring.Partition
	history [][]ring.Partition // earlier partition maps, which a lagging coordinator may still send
	heard   []int64            // indexed by node: time of its last heartbeat

	away     bool // the coordinators decide nothing
	diskLost bool // a disk has been lost
	restores uint16
	set      int    // number of restores so far: messages from before a restore are dropped
	answered []bool // indexed by node: it has reported to the restored coordinators; nil: they wait for no report
}

func newToyCoordinator(w *world) *toyCoordinator {
	t := &toyCoordinator{w: w, heard: make([]int64, len(w.nodes))}
	for id := range w.profile.partitions {
		p := ring.Partition{ID: ring.PartitionID(id), Epoch: 1, Primary: w.nodes[id%len(w.nodes)].replica}
		for i, n := range w.nodes {
			if (i-id%len(w.nodes)+len(w.nodes))%len(w.nodes) < w.profile.copies {
				p.InSync = append(p.InSync, n.replica)
			}
		}
		t.current = append(t.current, p)
	}
	return t
}

// decides reports whether the coordinators can decide changes now.
func (t *toyCoordinator) decides() bool { return !t.away && t.answered == nil }

// register processes the start of a node. Partitions whose primary it is get a new epoch (rule 6). The node may first
// receive older configurations, but none from before an override. Real nodes accept no partition map from before their
// registration.
func (t *toyCoordinator) register(n *simNode) {
	life := n.life
	if len(t.history) > 0 && t.w.chance(0.3) {
		older := slices.Clone(t.history[max(0, len(t.history)-1-t.w.rnd.IntN(3))])
		for i := range older {
			if older[i].SeqFloor != t.current[i].SeqFloor {
				older[i] = t.current[i]
			}
		}
		t.tell(n, older)
	}
	if n.boot > 1 {
		t.reopenSoon(n, life)
	}
	t.poll(n)
}

func (t *toyCoordinator) reopenSoon(n *simNode, life int) {
	t.w.after(t.w.between(time.Millisecond, 200*time.Millisecond), func() {
		switch {
		case n.life != life:
		case t.decides():
			t.reopen(n)
		default:
			t.reopenSoon(n, life)
		}
	})
}

func (t *toyCoordinator) reopen(n *simNode) {
	if t.w.ablated().keepsEpochs {
		return
	}
	for i := range t.current {
		if t.current[i].Primary == n.replica {
			t.raise(t.current[i])
		}
	}
}

func (t *toyCoordinator) raise(p ring.Partition) {
	next, err := ring.Reopen(p)
	if err != nil {
		t.w.fail("reopen: %v", err)
	}
	t.decide(next)
}

// poll sends the whole partition map to n again and again, at random intervals.
func (t *toyCoordinator) poll(n *simNode) {
	if !n.deaf && !t.away {
		t.report(n)
		t.tell(n, t.current)
	}
	n.after(t.w.between(200*time.Millisecond, 800*time.Millisecond), func() { t.poll(n) })
}

func (t *toyCoordinator) tell(n *simNode, table []ring.Partition) {
	copied, set := append([]ring.Partition(nil), table...), t.set
	n.after(t.w.between(time.Millisecond, t.w.profile.configure), func() {
		if !n.deaf && t.set == set {
			n.step(&Configure{Partitions: copied, Retired: t.retired(copied)})
		}
	})
}

// retired returns the in-sync replicas whose disk is lost.
func (t *toyCoordinator) retired(table []ring.Partition) (out []ring.Replica) {
	for i := range table {
		for _, r := range table[i].InSync {
			if t.w.nodeOf(r).replica != r {
				t.w.saw(sawRetired)
				out = append(out, r)
			}
		}
	}
	return out
}

func (t *toyCoordinator) decide(next ring.Partition) {
	if t.w.trace {
		t.w.logf(nil, "decided: %v", describePartition(&next))
	}
	t.w.sawDecision(&t.current[next.ID], &next)
	t.history = append(t.history, append([]ring.Partition(nil), t.current...))
	t.current[next.ID] = next
	for _, n := range t.w.nodes {
		if n.up && !n.deaf && t.w.chance(0.9) {
			t.tell(n, []ring.Partition{next})
		}
	}
}

// try decides a change that the coordinators want themselves, if the rules allow it. It clears Released, which holds
// for one epoch only.
func (t *toyCoordinator) try(current, desired ring.Partition) {
	desired.Released = t.w.ablated().keepsReleased && desired.Released
	next, err := ring.Change(current, current.Epoch, desired, t.w.profile.minInSync)
	if err == nil && t.allows(&current, &desired) {
		t.decide(next)
	}
}

// allows reports whether the coordinators can decide now, and enough in-sync disks remain that are not known to be
// lost.
func (t *toyCoordinator) allows(current, desired *ring.Partition) bool {
	return t.decides() && t.intact(desired) >= min(t.w.profile.minInSync, t.intact(current))
}

// intact counts the in-sync replicas whose disk is not known to be lost.
func (t *toyCoordinator) intact(p *ring.Partition) (n int) {
	for _, r := range p.InSync {
		if t.w.nodeOf(r).replica == r {
			n++
		}
	}
	return n
}

// ask sends the change request of a core to the coordinators. The request may get lost. Only the primary can release a
// partition.
func (t *toyCoordinator) ask(n *simNode, c ChangeRequest) {
	w := t.w
	if w.trace {
		w.logf(n, "  asks for %s instead of epoch %v: %s", describePartition(&c.Desired), c.Expected, c.Reason)
	}
	asker := n.replica
	if n.deaf || !w.healed && w.chance(0.05) {
		return
	}
	w.after(w.between(time.Millisecond, pick(w, 10*time.Millisecond, 50*time.Millisecond, 500*time.Millisecond)), func() {
		current := t.current[c.Desired.ID]
		next, err := ring.Ask(current, c.Expected, c.Desired, w.profile.minInSync, asker)
		// A request is ignored if the node has lost its disk since.
		if err == nil && n.replica == asker && t.allows(&current, &next) {
			t.decide(next)
		}
	})
}

// heartbeat records a heartbeat of n, unless n is cut off from the coordinators.
func (t *toyCoordinator) heartbeat(n *simNode) {
	if !n.deaf {
		t.heard[n.index] = t.w.now
	}
}

func (t *toyCoordinator) alive(n *simNode) bool {
	return t.heard[n.index] > t.w.now-int64(750*time.Millisecond)
}

// supervise checks for failed primaries and incomplete partitions every 200 ms.
func (t *toyCoordinator) supervise() {
	for id := range t.current {
		if t.decides() {
			t.failOver(t.current[id])
			t.rereplicate(t.current[id])
		}
	}
	t.w.after(200*time.Millisecond, t.supervise)
}

// failOver replaces a failed primary by a live in-sync replica.
func (t *toyCoordinator) failOver(current ring.Partition) {
	gone := func(r ring.Replica) bool { n := t.w.nodeOf(r); return n.replica != r || !t.alive(n) }
	if !gone(current.Primary) {
		return
	}
	heirs := slices.DeleteFunc(append([]ring.Replica(nil), current.InSync...), gone)
	if len(heirs) == 0 {
		return
	}
	desired := current.Clone()
	desired.Primary = pick(t.w, heirs...)
	for _, r := range current.InSync {
		if t.w.nodeOf(r).replica != r && r != current.Primary && len(desired.InSync) > t.w.profile.minInSync {
			desired.InSync = without(desired.InSync, r)
		}
	}
	if len(desired.InSync) > t.w.profile.minInSync && len(heirs) >= max(2, t.w.profile.minInSync) {
		desired = withDemoted(desired, current.Primary)
	}
	t.try(current, desired)
}

// rereplicate adds a joiner to an incomplete partition, and removes joiners whose disk is lost.
func (t *toyCoordinator) rereplicate(current ring.Partition) {
	desired := current.Clone()
	desired.Joining = slices.DeleteFunc(desired.Joining, func(r ring.Replica) bool { return t.w.nodeOf(r).replica != r })
	if n := t.lacks(&desired); n != nil && t.alive(n) {
		desired.Joining = append(desired.Joining, n.replica)
	}
	if len(desired.Joining) != len(current.Joining) || !slices.Equal(desired.Joining, current.Joining) {
		t.try(current, desired)
	}
}

// lacks returns a node for a new copy of p. It returns nil if p has enough copies or no node is available.
func (t *toyCoordinator) lacks(p *ring.Partition) *simNode {
	if len(p.Joining)+t.intact(p) >= t.w.profile.copies {
		return nil
	}
	return t.absent(p)
}

// change makes one random change to one partition.
func (t *toyCoordinator) change() {
	current := t.current[t.w.rnd.IntN(len(t.current))]
	if n := t.absent(&current); n != nil && t.w.chance(0.7) {
		desired := current.Clone()
		desired.Joining = append(desired.Joining, n.replica)
		t.try(current, desired)
		return
	}
	switch {
	case t.w.profile.promotes && t.w.chance(0.6):
		t.promote(current)
	case t.w.profile.removes:
		if victim := pick(t.w, current.InSync...); victim != current.Primary {
			desired := current.Clone()
			if t.w.chance(0.5) {
				desired.InSync = without(desired.InSync, victim)
			} else {
				desired = withDemoted(desired, victim)
			}
			t.try(current, desired)
		}
	case t.decides():
		t.raise(current)
	}
}

// promote makes another in-sync replica the primary, whether it is alive or not. Sometimes it removes the old primary.
func (t *toyCoordinator) promote(current ring.Partition) {
	if old := len(t.history) - 1; t.w.ablated().races && old >= 0 {
		current = t.history[old][current.ID]
	}
	desired := current.Clone()
	desired.Primary = pick(t.w, current.InSync...)
	if t.w.ablated().promotesAnyof {
		desired.Primary = t.anybody(&current)
		desired.InSync = append(without(desired.InSync, desired.Primary), desired.Primary)
		desired.Joining = without(desired.Joining, desired.Primary)
		desired.Epoch++
		t.decide(desired)
		return
	}
	if desired.Primary == current.Primary || t.w.nodeOf(desired.Primary).replica != desired.Primary {
		return
	}
	if t.w.profile.removes && t.w.chance(0.7) && len(desired.InSync) > t.w.profile.minInSync {
		desired.InSync = without(desired.InSync, current.Primary)
	}
	t.try(current, desired)
}

// depose creates the case that leases are for. The coordinators cannot reach the primary, but some of its followers still
// can. The follower that replaces it cannot.
func (t *toyCoordinator) depose() {
	w := t.w
	current := t.current[w.rnd.IntN(len(t.current))]
	old, heir := w.nodeOf(current.Primary), w.nodeOf(pick(w, current.InSync...))
	if old == heir || len(current.InSync) <= w.profile.minInSync || !current.IsInSync(heir.replica) {
		return
	}
	old.deafen(w.between(time.Second, 4*time.Second))
	switch w.rnd.IntN(4) {
	case 0:
		heir.crash()
		w.after(w.between(time.Millisecond, 200*time.Millisecond), heir.start)
	case 1:
		old.pause(w.between(100*time.Millisecond, 3*time.Second))
	default:
		w.cut(w.links[old.index][heir.index])
	}
	w.after(w.between(0, 1500*time.Millisecond), func() {
		now := t.current[current.ID]
		if now.Epoch != current.Epoch && now.Primary != heir.replica || w.healed {
			return
		}
		desired := now.Clone()
		desired.Primary = heir.replica
		desired.InSync = without(desired.InSync, old.replica)
		t.try(now, desired)
	})
}

// handOver asks a primary to hand over a partition.
func (t *toyCoordinator) handOver() {
	current := t.current[t.w.rnd.IntN(len(t.current))]
	n := t.w.nodeOf(current.Primary)
	ev := &Release{Partition: current.ID, Epoch: current.Epoch}
	if t.w.chance(0.5) {
		ev.To = pick(t.w, current.InSync...)
	}
	if n.up && !n.deaf {
		n.after(t.w.between(time.Millisecond, 50*time.Millisecond), func() { n.step(ev) })
	}
}

// leave stops all decisions for a while.
func (t *toyCoordinator) leave(d time.Duration) {
	t.w.logf(nil, "the coordinators are away for %v", d)
	t.away = true
	t.w.after(d, func() { t.away = false })
}

// restore sets the coordinators back to an older partition map. They change nothing until every node has reported what
// it knows. Then they adopt the newest configurations, under new epochs with a higher restore count.
func (t *toyCoordinator) restore() {
	if t.diskLost || t.answered != nil || len(t.history) == 0 {
		return // if a disk is lost too, an operator must say what is lost
	}
	to := max(0, len(t.history)-1-t.w.rnd.IntN(6))
	t.current, t.history = slices.Clone(t.history[to]), t.history[:to] // forgotten configurations are not sent again
	t.answered = make([]bool, len(t.w.nodes))
	t.set++
	t.w.saw(sawRestore)
	t.w.logf(nil, "the coordinators are restored from a backup")
	t.adopted()
}

// report gives the configurations that n knows to restored coordinators.
func (t *toyCoordinator) report(n *simNode) {
	if len(t.answered) == 0 || t.answered[n.index] {
		return
	}
	t.w.logf(n, "tells the restored coordinators what it knows")
	for id := range t.current {
		p := n.core.partitions[ring.PartitionID(id)]
		if p != nil && p.config.Epoch > t.current[id].Epoch && !p.config.Primary.IsZero() && !t.w.ablated().adoptsNothing {
			t.current[id] = p.config.Clone()
		}
	}
	t.answered[n.index] = true
	t.adopted()
}

func (t *toyCoordinator) adopted() {
	for i, n := range t.w.nodes {
		if !t.answered[i] && !n.dead && !t.w.ablated().adoptsNothing {
			return
		}
	}
	t.answered = nil
	t.restores++
	for _, p := range append([]ring.Partition(nil), t.current...) {
		next, err := ring.Reopen(p)
		if err != nil {
			t.w.fail("reopen: %v", err)
		}
		next.Epoch = ring.NewEpoch(t.restores, next.Epoch.Number())
		t.decide(next)
	}
}

// absent returns a node that had a copy at the start, but has been removed or has lost its disk.
func (t *toyCoordinator) absent(current *ring.Partition) *simNode {
	for i := range t.w.profile.copies {
		n := t.w.nodes[(int(current.ID)+i)%len(t.w.nodes)]
		if !n.dead && !current.IsInSync(n.replica) && !current.IsJoining(n.replica) {
			return n
		}
	}
	return nil
}

// spares reports whether n may lose its disk: every partition has another in-sync disk that is not lost.
func (t *toyCoordinator) spares(n *simNode) bool {
	if !t.decides() {
		return false
	}
	for i := range t.current {
		p := &t.current[i]
		left := 0
		for _, r := range p.InSync {
			if other := t.w.nodeOf(r); other != n && other.replica == r {
				left++
			}
		}
		if left == 0 {
			return false
		}
	}
	return true
}

func without(set []ring.Replica, r ring.Replica) []ring.Replica {
	var out []ring.Replica
	for _, m := range set {
		if m != r {
			out = append(out, m)
		}
	}
	return out
}
