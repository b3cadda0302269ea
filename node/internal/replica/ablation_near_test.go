package replica

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/ring"
)

// These ablations remove the rules of near reads.

// nearby is a profile with near reads, in which nodes learn of decisions soon.
func nearby(p *profile) {
	hasty(p)
	p.near, p.supervises, p.faultEvery = true, true, 600*time.Millisecond
}

// follower returns the configuration of a random partition and one of its in-sync followers; nil: it has none.
func (w *world) follower() (ring.Partition, *simNode) {
	current := pick(w, w.table.current...)
	if followers := without(current.InSync, current.Primary); len(followers) > 0 {
		return current, w.nodeOf(pick(w, followers...))
	}
	return current, nil
}

// strand cuts n off from the other nodes and the coordinators. Clients still reach it.
func (w *world) strand(n *simNode) {
	n.deafen(2 * time.Second)
	for _, other := range w.nodes {
		if l := w.links[other.index][n.index]; other != n && !l.cut {
			w.cutFor(l, 2*time.Second)
		}
	}
}

// decideSoon decides a change of a partition after a short time.
func (w *world) decideSoon(id ring.PartitionID, within time.Duration, change func(ring.Partition) ring.Partition) {
	w.after(w.between(0, within), func() { w.table.try(w.table.current[id], change(w.table.current[id].Clone())) })
}

// demoting returns a change that removes n from the in-sync set, if it is a follower.
func demoting(n *simNode) func(ring.Partition) ring.Partition {
	return func(p ring.Partition) ring.Partition {
		if p.Primary == n.replica {
			return p
		}
		return withDemoted(p, n.replica)
	}
}

// stranding is a profile in which the coordinators remove a follower that does not learn of it.
func stranding(p *profile) {
	nearby(p)
	p.often = func(w *world) {
		if current, n := w.follower(); n != nil {
			w.strand(n)
			w.decideSoon(current.ID, 20*time.Millisecond, demoting(n))
		}
	}
}

// removing is a profile in which a removed follower still gets some frames of the primary, old ones too.
func removing(p *profile) {
	nearby(p)
	p.echoes = 1
	p.often = func(w *world) {
		if current, n := w.follower(); n != nil {
			n.deafen(2 * time.Second)
			w.decideSoon(current.ID, 20*time.Millisecond, func(p ring.Partition) ring.Partition {
				p.InSync = without(p.InSync, n.replica)
				return p
			})
		}
	}
}

// splitting is a profile in which a primary and a follower reach only each other, and the third replica continues alone.
func splitting(p *profile) {
	nearby(p)
	p.minInSync = 1
	p.often = func(w *world) {
		if current, heir := w.follower(); heir != nil {
			w.splitOff(current.ID, heir)
		}
	}
}

// splitOff makes heir the only replica of a partition. The others do not learn of it.
func (w *world) splitOff(id ring.PartitionID, heir *simNode) {
	for _, n := range w.nodes {
		if n != heir {
			n.deafen(3 * time.Second)
			w.cutFor(w.links[n.index][heir.index], 3*time.Second)
			w.cutFor(w.links[heir.index][n.index], 3*time.Second)
		}
	}
	w.decideSoon(id, 20*time.Millisecond, func(p ring.Partition) ring.Partition {
		p.Primary, p.InSync, p.Joining = heir.replica, []ring.Replica{heir.replica}, nil
		return p
	})
}

// joiningLate is a profile in which the acks of a joiner take most of a lease. Once it is added, it continues alone.
func joiningLate(p *profile) {
	nearby(p)
	p.minInSync, p.partitions, p.keys, p.clients, p.faultEvery = 1, 1, 1, 1, time.Hour
	p.think, p.chaos, p.hangs, p.supervises = 100*time.Millisecond, 5*time.Second, false, false
	p.script = func(w *world) {
		joiner, primary := w.nodes[2], w.nodes[0]
		w.clients[0].stopped = true
		w.after(600*time.Millisecond, func() {
			w.links[joiner.index][primary.index].last = w.now + int64(1200*time.Millisecond)
			w.decideSoon(0, 0, demoting(joiner))
		})
		w.after(700*time.Millisecond, func() { w.links[primary.index][joiner.index].cut = true })
		var await func()
		await = func() {
			if current := &w.table.current[0]; current.Epoch > 1 && current.IsInSync(joiner.replica) {
				w.splitOff(0, joiner)
				w.clients = append(w.clients, newProbe(w, 0, new(bool)))
			} else if !w.healed {
				w.after(5*time.Millisecond, await)
			}
		}
		await()
	}
}

// handingAlone is a profile in which a primary hands over, and its successor removes a follower that learns of neither.
func handingAlone(p *profile) {
	nearby(p)
	p.often = func(w *world) {
		current, n := w.follower()
		if n == nil || len(current.InSync) < 3 {
			return
		}
		w.strand(n)
		primary := w.nodeOf(current.Primary)
		release := &Release{Partition: current.ID, Epoch: current.Epoch, To: without(without(current.InSync, n.replica), current.Primary)[0]}
		primary.after(0, func() { primary.step(release) })
		w.after(60*time.Millisecond, func() { w.decideSoon(current.ID, 20*time.Millisecond, demoting(n)) })
	}
}

// restarting is a profile in which followers restart at once, and old grants still arrive.
func restarting(p *profile) {
	stranding(p)
	strand := p.often
	p.echoes, p.faultEvery = 1, 300*time.Millisecond
	p.often = func(w *world) {
		if _, n := w.follower(); n != nil && w.chance(0.6) {
			n.crash()
			w.after(time.Millisecond, n.start)
		} else {
			strand(w)
		}
	}
}

// settingBackFollower is a profile in which one follower restarts with an older copy of its disk, while its primary continues.
func settingBackFollower(p *profile) {
	nearby(p)
	p.partitions, p.keys, p.faultEvery, p.hangs, p.minInSync, p.loss = 1, 2, time.Hour, false, 3, 0.1
	p.script = func(w *world) {
		n := w.nodes[2]
		w.after(500*time.Millisecond, func() { n.copied = n.disk.copyOf() })
		w.after(time.Second, func() {
			for _, c := range w.clients[:w.profile.clients] { // later writes would hide what the follower lacks
				c.stopped = true
			}
		})
		w.after(1900*time.Millisecond, func() {
			n.crash()
			n.disk, n.old = n.copied, true
			n.disk.begin()
			n.start()
		})
	}
}

func nearbyExpiring(p *profile) {
	nearby(p)
	p.expires = true
}

// crossingNearby is a profile with transactions across partitions, in which followers often begin a new epoch.
func crossingNearby(p *profile) {
	crossingCalmly(p)
	p.near, p.calm, p.faultEvery, p.delay = true, false, time.Hour, 10*time.Millisecond
	p.script = func(w *world) {
		var raise func()
		raise = func() {
			if !w.healed {
				w.table.raise(pick(w, w.table.current...))
				w.after(w.between(0, 500*time.Millisecond), raise)
			}
		}
		w.after(500*time.Millisecond, raise)
	}
}

// onNearRead returns a hook that changes a follower with a near lease during each near read.
func onNearRead(change func(p *partition, r *Read) (undo func())) func(*simNode, Event) func() {
	return func(n *simNode, ev Event) func() {
		if r, ok := ev.(*Read); ok && r.Near {
			if p := n.core.partitions[r.Partition]; p != nil && p.nearReads != nil {
				return change(p, r)
			}
		}
		return nil
	}
}

// replace sets a variable until undo is called.
func replace[T any](v *T, with T) (undo func()) {
	kept := *v
	*v = with
	return func() { *v = kept }
}

// onGrant returns a hook that changes a copy of each grant that arrives.
func onGrant(change func(l *link, g *NearGrant)) func(*link, *Frame) {
	return func(l *link, f *Frame) {
		if f.NearGrant != nil {
			g := *f.NearGrant
			g.Leases = slices.Clone(g.Leases)
			change(l, &g)
			f.NearGrant = &g
		}
	}
}

// onLease is onGrant for each lease.
func onLease(change func(l *link, lease *NearLease)) func(*link, *Frame) {
	return onGrant(func(l *link, g *NearGrant) {
		for i := range g.Leases {
			change(l, &g.Leases[i])
		}
	})
}

// forgettingHolders returns a hook that makes a primary forget the leases that it has granted, if when holds.
func forgettingHolders(when func(*partition, Event) bool) func(*simNode, Event) func() {
	return func(n *simNode, ev Event) func() {
		for _, p := range n.core.partitionList {
			if when(p, ev) {
				p.nearHolders = nil
			}
		}
		return nil
	}
}

var nearAblations = []ablation{
	{rule: "32", what: "a near lease never ends", profile: stranding, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.nearReads.leaseUntil, math.MaxInt64)
	})},
	{rule: "32", what: "a near lease makes no allowance for drift", first: 14, profile: stranding, onReceive: onLease(func(_ *link, l *NearLease) {
		l.Lasts = l.Lasts * 11 / 9
	})},
	{rule: "32", what: "a near lease counts from its arrival", first: 166, profile: func(p *profile) { stranding(p); p.delay = 100 * time.Millisecond }, onReceive: onGrant(func(l *link, g *NearGrant) {
		g.AskedAt = l.to.clock()
	})},
	{rule: "32", what: "an overtaken grant is taken", first: 3, profile: removing, onReceive: onGrant(func(l *link, _ *NearGrant) {
		l.to.core.ensurePeer(l.from.replica).nearSource.acceptedGrant = 0
	})},
	{rule: "32", what: "a grant from before a restart is taken", first: 390, profile: restarting, onReceive: onGrant(func(l *link, g *NearGrant) {
		g.Boot = l.to.boot
	})},
	{rule: "32", what: "a near lease outlasts its epoch", first: 146, profile: handingNearby, onBefore: func(n *simNode, _ Event) func() {
		kept := make(map[*partition]*nearReadState)
		for _, p := range n.core.partitionList {
			kept[p] = p.nearReads
		}
		return func() {
			for p, near := range kept {
				if p.nearReads == nil {
					p.nearReads = near
				}
			}
		}
	}},
	{rule: "33", what: "a follower that was set back takes a lease", profile: settingBackFollower,
		onReceive: onLease(func(_ *link, l *NearLease) { l.Committed = 0 }),
		onAfter:   func(n *simNode, _ Event) { eachMember(n, func(_ *partition, m *member) { m.lostCommitted = false }) }},
	{rule: "33", what: "entries that are only on the disk are overlooked", profile: restarting, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.applied, p.tailBase)
	})},
	{rule: "34", what: "a near read ignores the log's tail", profile: nearby, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.tail, fifo[tailEntry]{})
	})},
	{rule: "34", what: "a near read ignores what was applied meanwhile", first: 2, profile: nearby, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.nearReads.changedAt, [len(p.nearReads.changedAt)]Time{})
	})},
	{rule: "34", what: "a read from before the first lease is answered", first: 121, profile: crossingNearby, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.nearReads.trackingSince, 0)
	})},
	{rule: "34", what: "a near read returns an expired key", profile: nearbyExpiring, onBefore: onNearRead(func(_ *partition, r *Read) func() {
		return replace(&r.ExpiresMillis, 0)
	})},
	{rule: "35", what: "a near read ignores locks", profile: crossingNearby, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.nearReads.lockedKeys, nil)
	})},
	{rule: "35", what: "locks from before the first lease are overlooked", profile: crossingNearby, onReceive: onLease(func(_ *link, l *NearLease) {
		l.Unlocked = math.MaxUint64
	})},
	{rule: "36", what: "a follower applies all that is committed", profile: nearby, onReceive: onLease(func(_ *link, l *NearLease) {
		l.Visible = l.Committed
	})},
	{rule: "36", what: "a follower answers although it has applied more before its lease", first: 21, profile: restarting, onBefore: onNearRead(func(p *partition, _ *Read) func() {
		return replace(&p.nearReads.visibleSeq, math.MaxUint64)
	})},
	{rule: "37", what: "commits omit a holder at once", first: 7, profile: stranding, onBefore: forgettingHolders(func(p *partition, _ Event) bool {
		return p.handover == nil
	})},
	{rule: "37", what: "a revocation needs no confirmation", first: 7, profile: stranding, onFrame: func(n *simNode, f *Frame) {
		for _, q := range n.core.peerList {
			if g := f.NearGrant; g != nil && g.Confirm && g.AskedAt == q.nearRequester.requestedAt {
				q.nearRequester.confirmedGrant = g.Number
			}
		}
	}},
	{rule: "37", what: "a primary that opens again forgets its holders", first: 25, profile: skippingEpochs, onBefore: forgettingHolders(func(p *partition, _ Event) bool {
		return p.role == roleOpening
	})},
	{rule: "38", what: "a near lease outlasts the primary's own lease", first: 7, profile: splitting, onCollect: func(n *simNode) func() {
		return lease(n, func(*partition) Time { return math.MaxInt64 })
	}},
	{rule: "38", what: "a joiner is added although its wait would end before a near lease", profile: joiningLate, onBefore: func(n *simNode, _ Event) func() {
		if p := n.core.partitions[0]; p != nil && len(p.config.Joining) > 0 {
			return replace(&p.nearHolders, nil)
		}
		return nil
	}},
	{rule: "39", what: "a primary releases while near leases are in use", first: 7, profile: handingAlone, onBefore: forgettingHolders(func(p *partition, ev Event) bool {
		_, releases := ev.(*Release)
		return releases || p.handover != nil
	})},
}

// handingNearby is handing with near reads.
func handingNearby(p *profile) {
	handing(p)
	p.near = true
}

// skippingEpochs is a profile in which a primary learns of two epochs at once. The second lacks a follower that learns of neither.
func skippingEpochs(p *profile) {
	nearby(p)
	p.often = func(w *world) {
		if current, n := w.follower(); n != nil {
			w.strand(n)
			w.table.raise(current)
			w.decideSoon(current.ID, 0, demoting(n))
		}
	}
}

// nearSeeds is how many seeds an ablation tries. Its first one fails, unless the simulator has changed since that was
// recorded.
const nearSeeds = 2000

// TestAblationsNear is TestAblations for the rules of near reads. Each ablation must lead to a wrong answer.
func TestAblationsNear(t *testing.T) {
	if raced {
		t.Skip("long, and without goroutines of its own")
	}
	for i := range nearAblations {
		a := &nearAblations[i]
		t.Run("rule "+a.rule+", "+a.what, func(t *testing.T) {
			seed, err := firstFailure(a, max(1, a.first), nearSeeds, new([sightings]int))
			if err == nil {
				t.Fatalf("%d seeds did not notice", nearSeeds)
			}
			caught, _, _ := strings.Cut(err.Error(), "\n")
			if !strings.HasPrefix(caught, "a near read") && !strings.Contains(caught, "history") {
				t.Fatalf("seed %d: the ablation has broken more than its rule: %s", seed, caught)
			}
			t.Logf("seed %d: %.150s", seed, caught)
			if seed, err := firstFailure(&ablation{profile: a.profile}, seed, *controlCount/50, new([sightings]int)); err != nil {
				t.Fatalf("nothing removed, and yet seed %d: %v", seed, err)
			}
		})
	}
}
