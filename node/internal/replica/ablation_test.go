package replica

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// ablation describes runs with one rule removed. The hooks below remove the rule, so the code under test has no switch
// for it. A nil ablation removes nothing.
type ablation struct {
	rule, what string
	first      uint64 // first seed, for violations that few seeds detect
	seeds      int    // number of seeds, one of which must detect a violation
	profile    func(*profile)

	onStart   func(*simNode)
	onBefore  func(*simNode, Event) (undo func())
	onAfter   func(*simNode, Event)
	onCollect func(*simNode) (undo func())
	onFrame   func(*simNode, *Frame)
	onReceive func(*link, *Frame)
	history   func(h *entry.History, position uint64)

	keepsEpochs   bool // a restarted primary gets no new epoch
	asksFirst     bool // reads check the lease before they read
	races         bool // the coordinator bases changes on an outdated configuration
	keepsReleased bool // Released stays set in later epochs
	adoptsNothing bool // restored coordinators trust their backup and ask no node
	promotesAnyof bool // the coordinator also promotes replicas that are not in sync
	wipes         bool // disks are empty after a crash but keep their store id
	// trusts makes restarted primaries trust their logs. It removes rule 27. It is also set for some other rules,
	// because rule 27 would hide their absence.
	trusts bool
	noGap  bool // overridden partitions continue directly above the log of the chosen copy
	splits bool // the parts of a transaction become visible one after the other

	// For transactions across partitions.
	readsOnce       bool     // a read has no second round
	backsUpAnything bool     // backups ignore Position.Unsettled
	keepsLocks      bool     // a lock at the end of the run is a violation
	loadsNo         entry.Op // a new primary does not find such entries in the slots
}

func (w *world) ablated() ablation {
	if w.without == nil {
		return ablation{}
	}
	return *w.without
}

func (a *ablation) started(n *simNode) {
	if a != nil && a.onStart != nil {
		a.onStart(n)
	}
}

func (a *ablation) before(n *simNode, ev Event) func() {
	if a != nil && a.trusts {
		for _, p := range n.core.partitionList {
			p.logComplete = true
		}
	}
	if a == nil || a.onBefore == nil {
		return nil
	}
	return a.onBefore(n, ev)
}

func (a *ablation) after(n *simNode, ev Event) {
	if a != nil && a.onAfter != nil {
		a.onAfter(n, ev)
	}
}

func (a *ablation) collecting(n *simNode) (undo func()) {
	if a == nil || a.onCollect == nil {
		return func() {}
	}
	return a.onCollect(n)
}

func (a *ablation) collected(n *simNode, f *Frame) {
	if a != nil && a.onFrame != nil {
		a.onFrame(n, f)
	}
}

func (a *ablation) receiving(l *link, f *Frame) {
	if a != nil && a.onReceive != nil {
		a.onReceive(l, f)
	}
}

// deposing is a profile in which deposed primaries stay alive. They do not know of the new epoch, and clients still
// read from them.
func deposing(p *profile) {
	p.nodes, p.copies = 3, 3
	p.promotes, p.removes, p.trims = true, true, false
	p.configure = 2 * time.Second
	p.think = 20 * time.Millisecond
	p.clients = 4
	p.faultEvery = 300 * time.Millisecond
	p.loss, p.duplicate = 0, 0
	p.wipes, p.restores, p.mourns, p.supervises, p.overrides, p.setsBack = false, false, false, false, false, false
	p.minInSync = 2
}

// hasty is a profile in which a new primary opens soon after it has restarted. Leases from before may then still be in
// use.
func hasty(p *profile) {
	deposing(p)
	p.configure, p.sync, p.delay, p.lateChance = 50*time.Millisecond, time.Millisecond, time.Millisecond, 0
	p.supervises = false
}

// repeating is a profile in which clients often retry requests that are already logged.
func repeating(p *profile) {
	deposing(p)
	p.loss, p.sync = 0.05, 30*time.Millisecond
	p.remembers, p.requests = 10*time.Second, 1<<20
}

// forgetting is repeating with nodes that remember almost no request ids.
func forgetting(p *profile) {
	repeating(p)
	p.requests = 1
}

// expiring is a profile in which keys expire and primaries change.
func expiring(p *profile) {
	deposing(p)
	p.expires = true
}

// poisoned is expiring with hybrid times that jump hours ahead.
func poisoned(p *profile) {
	expiring(p)
	p.often = func(w *world) { pick(w, w.nodes...).poison() }
}

// handing is a profile with planned handovers back and forth between nodes that learn of them late.
func handing(p *profile) {
	deposing(p)
	p.configure = 300 * time.Millisecond
	p.often = func(w *world) {
		w.table.handOver()
		if n := pick(w, w.nodes...); w.chance(0.3) {
			n.deafen(w.between(100*time.Millisecond, 2*time.Second))
		}
	}
}

// parting is a profile in which a primary leaves the in-sync set, so that its successor needs no answer from it. Right
// after that, the old primary receives nothing from coordinators or nodes.
func parting(p *profile) {
	deposing(p)
	p.configure, p.sync, p.delay, p.lateChance = 20*time.Millisecond, time.Millisecond, time.Millisecond, 0
	p.often = func(w *world) {
		n := w.nodeOf(pick(w, w.table.current...).Primary)
		if !n.up || n.leaving {
			return
		}
		n.after(0, func() { n.step(&Leave{}) })
		n.leaving = true
		w.after(5*time.Millisecond, func() {
			n.deafen(2 * time.Second)
			for _, other := range w.nodes {
				if l := w.links[other.index][n.index]; l.from != l.to && !l.cut {
					w.cutFor(l, 2*time.Second)
				}
			}
		})
		life := n.life
		w.after(2*time.Second, func() {
			if n.life == life {
				w.crash(n)
			}
		})
	}
}

// bouncing is a profile in which another replica is primary for a moment and overwrites part of the third replica's
// log. The old primary then gets its role back, without having seen the epoch between.
func bouncing(p *profile) {
	deposing(p)
	p.configure = 50 * time.Millisecond
	p.often = func(w *world) {
		current := w.table.current[w.rnd.IntN(len(w.table.current))]
		old, heir := w.nodeOf(current.Primary), w.nodeOf(pick(w, current.InSync...))
		if old == heir {
			return
		}
		lead := func(n *simNode) {
			now := w.table.current[current.ID]
			desired := now.Clone()
			desired.Primary = n.replica
			w.table.try(now, desired)
		}
		w.cutFor(w.links[heir.index][old.index], 700*time.Millisecond)
		w.cutFor(w.links[old.index][heir.index], 700*time.Millisecond)
		old.deafen(700 * time.Millisecond)
		w.after(100*time.Millisecond, func() { lead(heir) })
		w.after(600*time.Millisecond, func() { lead(old) })
	}
}

// dropping is a profile in which replicas are constantly removed, drop their copies, and join again.
func dropping(p *profile) {
	deposing(p)
	p.drops, p.trims, p.supervises = true, true, true
	p.configure = 50 * time.Millisecond
	p.often = func(w *world) {
		current := pick(w, w.table.current...)
		if n := w.table.absent(&current); n != nil {
			desired := current.Clone()
			desired.Joining = append(desired.Joining, n.replica)
			w.table.try(current, desired)
		} else if victim := pick(w, current.InSync...); victim != current.Primary {
			current.InSync = without(current.InSync, victim)
			w.table.try(w.table.current[current.ID], current)
		}
	}
}

// copying is a profile in which joiners nearly always need snapshots, and these are slow.
func copying(p *profile) {
	deposing(p)
	p.trims, p.keeps, p.supervises = true, 1, true
	p.configure = 100 * time.Millisecond
	p.snapshotStep = 500 * time.Millisecond
	p.often = func(w *world) {
		switch n := pick(w, w.nodes...); w.rnd.IntN(4) {
		case 0:
			w.crash(n)
		case 1:
			w.table.promote(pick(w, w.table.current...))
		default:
			w.isolate(n)
		}
	}
}

// syncingLate is copying with slow disks.
func syncingLate(p *profile) {
	copying(p)
	p.sync = 300 * time.Millisecond
	p.snapshotStep = 20 * time.Millisecond
	p.faultEvery = 150 * time.Millisecond
}

// restoring is a profile in which coordinators are restored and lose decisions.
func restoring(p *profile) {
	deposing(p)
	p.restores, p.supervises = true, true
	p.configure = 100 * time.Millisecond
	p.often = func(w *world) {
		if w.chance(0.3) {
			w.table.restore()
		} else {
			w.table.change()
		}
	}
}

func eachMember(n *simNode, do func(*partition, *member)) {
	for _, p := range n.core.partitionList {
		for i := range p.members {
			do(p, &p.members[i])
		}
	}
}

// lease extends the leases of all members to the time that until returns. undo restores them after one step.
func lease(n *simNode, until func(*partition) Time) (undo func()) {
	var kept []Time
	eachMember(n, func(_ *partition, m *member) { kept = append(kept, m.leaseUntil) })
	eachMember(n, func(p *partition, m *member) { m.leaseUntil = max(m.leaseUntil, until(p)) })
	return func() {
		i := 0
		eachMember(n, func(_ *partition, m *member) {
			if i < len(kept) {
				m.leaseUntil = kept[i]
			}
			i++
		})
	}
}

func newestLease(p *partition) (t Time) {
	for i := range p.members {
		t = max(t, p.members[i].leaseUntil)
	}
	return t
}

var ablations = []ablation{
	{rule: "1", what: "a silent replica is removed at once", seeds: 4000, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(p *partition, m *member) {
			m.inSync = m.inSync && (p.role != rolePrimary || n.core.isReachable(m.peer))
		})
	}},
	{rule: "2", what: "an addition counts once decided", first: 887, seeds: 4000, profile: deposing, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(p *partition, m *member) { m.inSync = m.inSync && p.config.IsInSync(m.peer.replica) })
	}},
	{rule: "2", what: "an addition asked for is withdrawn after a while", first: 887, seeds: 4000, profile: deposing, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(p *partition, m *member) {
			if p.pendingChange != nil && n.core.now-p.pendingChange.firstRequestedAt > Time(100*time.Millisecond) {
				m.inSync = m.inSync && p.config.IsInSync(m.peer.replica)
			}
		})
	}},
	{rule: "1", what: "a removal counts once asked for", seeds: 4000, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(p *partition, m *member) {
			m.inSync = m.inSync && (p.pendingChange == nil || p.pendingChange.desired.IsInSync(m.peer.replica))
		})
	}},
	{rule: "31", what: "commits skip a sidelined replica at once", seeds: 4000, profile: withSlowNodes, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(_ *partition, m *member) { m.inSync = m.inSync && !m.peer.sidelined })
	}},
	{rule: "31", what: "a sidelined joiner is added without catching up", seeds: 4000, profile: withSlowNodes, onAfter: func(n *simNode, _ Event) {
		eachMember(n, func(p *partition, m *member) {
			if m.peer.sidelined && !m.inSync && !n.core.staysSidelined(p, m) {
				m.match = max(m.match, p.committed)
			}
		})
	}},
	{rule: "3", what: "anybody is promoted", seeds: 4000, profile: deposing, promotesAnyof: true},
	{rule: "4", what: "changes without compare-and-set", seeds: 4000, profile: deposing, races: true},
	{rule: "5", what: "lower epochs are acked", seeds: 4000, profile: deposing, onReceive: ackLowerEpochs},
	{rule: "6", what: "a restarted primary resumes its epoch", seeds: 4000, keepsEpochs: true, onStart: func(n *simNode) {
		for _, p := range n.core.partitionList {
			if p.config.Primary == n.replica {
				p.restarted = false
				n.core.becomePrimary(p)
			}
		}
	}},
	{rule: "6", what: "an epoch is spoken of before its promise is durable", seeds: 4000, profile: deposing, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			p.promisePosition = 0
		}
	}},
	{rule: "7", what: "an open primary continues across a gap of epochs", seeds: 4000, profile: bouncing, onBefore: acrossGaps},
	{rule: "7", what: "opens before the no-op is everywhere", seeds: 4000, profile: deposing, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			if p.role == roleOpening {
				p.openSeq = 0
			}
		}
	}},
	{rule: "8", what: "no truncation at a mismatch", seeds: 4000, onReceive: agreeBlindly},
	{rule: "9", what: "a wiped disk keeps its name", seeds: 4000, wipes: true},
	{rule: "10", what: "joiners are added too early", seeds: 4000, profile: dropping, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			for i := range p.members {
				if m := &p.members[i]; p.role == rolePrimary && m.epochAcked && p.config.IsJoining(m.peer.replica) && n.core.isPromiseDurable(p) {
					desired := p.config.Clone()
					n.core.promoteJoiner(p, &desired, m.peer.replica)
					n.core.requestChange(p, desired, "much too early")
				}
			}
		}
	}},
	{rule: "10", what: "a flip is acked before it is durable", first: 779, seeds: 4000, profile: syncingLate, trusts: true, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			if p.durableSeq == 0 && p.tailBase == p.lastSeq && p.role == roleFollower {
				p.durableSeq = p.lastSeq
				n.core.scheduleAck(p)
			}
		}
	}},
	{rule: "10", what: "a replica flips whatever it has acked since", first: 2118, seeds: 4000, profile: copying, trusts: true, onBefore: func(n *simNode, ev Event) func() {
		if ev, ok := ev.(*Installed); ok {
			if p := n.core.partitions[ev.Partition]; p != nil && p.incomingSnapshot != nil {
				p.incomingSnapshot.obsolete, p.incomingSnapshot.maxAckedSeq = false, 0
				p.committed, p.matchedSeq = p.applied, 0
			}
		}
		return nil
	}},
	{rule: "10", what: "a copy is dropped that was a stray one a while ago", seeds: 4000, profile: dropping, onBefore: func(n *simNode, ev Event) func() {
		d, ok := ev.(*Drop)
		if !ok || n.core.partitions[d.Partition] == nil {
			return nil
		}
		p := n.core.partitions[d.Partition]
		config, role, matched := p.config, p.role, p.matchedSeq
		if role != roleFollower || p.applying != p.applied || p.incomingSnapshot != nil {
			return nil
		}
		d.Epoch, p.role = config.Epoch, roleNone
		p.config.InSync, p.config.Joining = without(config.InSync, n.replica), without(config.Joining, n.replica)
		return func() { p.config, p.role, p.matchedSeq = config, role, min(matched, p.lastSeq) }
	}},
	{rule: "11", what: "the lease is checked before the read", seeds: 4000, profile: hasty, asksFirst: true},
	{rule: "11", what: "a read from before the opening is answered", first: 434, seeds: 4000, profile: handing, onBefore: func(_ *simNode, ev Event) func() {
		if r, ok := ev.(*Read); ok {
			r.ReadAt = math.MaxInt64
		}
		return nil
	}},
	{rule: "12", what: "a promoted replica does not wait", first: 485, seeds: 4000, profile: deposing, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			p.leaseGrantedUntil = min(p.leaseGrantedUntil, n.assumed)
		}
	}},
	{rule: "12", what: "a primary still serves after its release", seeds: 4000, profile: parting, onAfter: func(n *simNode, _ Event) {
		for i := range n.core.Out.Changes {
			if c := &n.core.Out.Changes[i]; c.Desired.Released {
				n.core.partitions[c.Desired.ID].handover = nil
			}
		}
	}},
	{rule: "12", what: "reads continue during a handover", seeds: 4000, profile: parting, onBefore: func(n *simNode, ev Event) func() {
		r, ok := ev.(*Read)
		if !ok || n.core.partitions[r.Partition] == nil {
			return nil
		}
		p := n.core.partitions[r.Partition]
		kept := p.handover
		p.handover = nil
		return func() { p.handover = kept }
	}},
	{rule: "12", what: "a release is believed in later epochs", first: 365, seeds: 4000, profile: handing, keepsReleased: true},
	{rule: "13", what: "a restarted replica assumes no grant", seeds: 6000, profile: hasty, onStart: func(n *simNode) {
		for _, p := range n.core.partitionList {
			p.leaseGrantedUntil = 0
		}
	}},
	{rule: "14", what: "one member's lease is enough", first: 1034, seeds: 4000, profile: deposing, onBefore: func(n *simNode, ev Event) func() {
		switch ev.(type) {
		case *Read, *Propose:
			return lease(n, newestLease)
		}
		return nil
	}},
	{rule: "15", what: "beacons extend whatever the epoch", first: 627, seeds: 4000, profile: hasty, onFrame: func(_ *simNode, f *Frame) {
		if f.BeaconAck != nil {
			f.BeaconAck.Exceptions = nil
		}
	}},
	{rule: "17", what: "a failed condition needs no lease", first: 3701, seeds: 4000, profile: hasty, onBefore: func(n *simNode, ev Event) func() {
		if _, ok := ev.(*Propose); ok {
			return lease(n, func(*partition) Time { return math.MaxInt64 })
		}
		return nil
	}},
	{rule: "17", what: "a failed condition shows what is not committed", seeds: 4000, profile: deposing, onAfter: func(n *simNode, ev Event) {
		if ev, ok := ev.(*Propose); ok && n.core.partitions[ev.Partition] != nil {
			p := n.core.partitions[ev.Partition]
			for i := range p.barrierWaits {
				p.barrierWaits[i].seq, p.barrierWaits[i].barrier = 0, 0
			}
			n.core.releaseBarrierWaits(p)
		}
	}},
	{rule: "18", what: "no memory of requests", seeds: 500, profile: repeating, onBefore: func(n *simNode, ev Event) func() {
		if _, ok := ev.(*Propose); ok {
			clear(n.core.requestIDs.attempts.highest)
			for _, p := range n.core.partitionList {
				p.requests = partitionRequests{}
			}
		}
		return nil
	}},
	{rule: "18", what: "memory blind to what it has forgotten", seeds: 2000, profile: forgetting, onBefore: func(n *simNode, ev Event) func() {
		if ev, ok := ev.(*Propose); ok && n.core.partitions[ev.Partition] != nil {
			n.core.partitions[ev.Partition].requests.coversAfterSeq = 0
		}
		return nil
	}},
	{rule: "18", what: "a repeat is answered before it is committed", seeds: 500, profile: repeating, onAfter: func(n *simNode, ev Event) {
		if ev, ok := ev.(*Propose); ok && n.core.partitions[ev.Partition] != nil {
			p := n.core.partitions[ev.Partition]
			for i := range p.tail.len() {
				if t := p.tail.at(i); t.token == ev.Token && t.entry.Attempt < ev.Entry.Attempt {
					n.core.answer(Answer{Token: t.token, Verdict: OK, Version: t.entry.Seq, Existed: t.entry.Existed, Number: t.entry.Number()})
					t.token = nil
				}
			}
		}
	}},
	{rule: "18", what: "a restarted node forgets, and believes that it has not", seeds: 2000, profile: repeating, onStart: func(n *simNode) {
		for _, p := range n.core.partitionList {
			p.requests = partitionRequests{}
		}
	}},
	{rule: "18", what: "a lower attempt is taken after a higher one", seeds: 4000, profile: repeating, onBefore: func(n *simNode, ev Event) func() {
		clear(n.core.requestIDs.attempts.highest)
		return nil
	}},
	{rule: "19", what: "a key is reported as expired before that is committed", seeds: 4000, profile: expiring, onAfter: func(n *simNode, ev Event) {
		if ev, ok := ev.(*Read); ok && n.core.partitions[ev.Partition] != nil {
			p := n.core.partitions[ev.Partition]
			for i := range p.barrierWaits {
				if p.barrierWaits[i].answer.Read != nil {
					p.barrierWaits[i].seq, p.barrierWaits[i].barrier = 0, 0
				}
			}
			n.core.releaseBarrierWaits(p)
		}
	}},
	{rule: "19", what: "hybrid time follows the clock alone", seeds: 500, profile: expiring, onBefore: func(n *simNode, _ Event) func() {
		for _, p := range n.core.partitionList {
			p.hybridTime = 0
		}
		return nil
	}},
	{rule: "19", what: "keys expire by hybrid time", seeds: 500, profile: poisoned, onStart: func(n *simNode) {
		n.core.clock = func(Time) uint64 {
			millis := n.wall()
			for _, p := range n.core.partitionList {
				millis = max(millis, p.hybridTime>>16)
			}
			return millis
		}
	}},
	{rule: "19", what: "followers expire by their clocks", seeds: 500, profile: expiring, onAfter: func(n *simNode, ev Event) {
		if _, ok := ev.(*Tick); !ok {
			return
		}
		for _, p := range n.core.partitionList {
			for key, v := range n.disk.state[p.id].values {
				if p.role == roleFollower && v.expires != 0 && v.expires <= n.wall() {
					delete(n.disk.state[p.id].write(), key)
				}
			}
		}
	}},
	{rule: "23", what: "restored coordinators believe their backup", seeds: 4000, profile: restoring, adoptsNothing: true},
	{rule: "26", what: "an overridden partition continues right above the copy that was chosen", seeds: 4000, profile: overriding, noGap: true},
	{rule: "26", what: "an overridden partition takes every repeat for new", seeds: 4000, profile: repeatingOver, onAfter: forgetsNothing},
	{rule: "26", what: "an overridden partition's primary does not wait", seeds: 4000, profile: abandoning, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			if p.role == roleOpening && p.openSeq == p.config.SeqFloor+1 {
				p.leaseGrantedUntil = 0
			}
		}
	}},
	{rule: "27", what: "a restarted primary trusts its log", seeds: 4000, profile: settingBack, trusts: true},
	{rule: "29", what: "a watch gets entries that are not applied", seeds: 500, history: func(h *entry.History, _ uint64) { h.Applied = h.Last }},
	{rule: "29", what: "a watch resumes one entry before the history", seeds: 4000, history: func(h *entry.History, _ uint64) { h.Trim -= min(h.Trim, 1) }},
	{rule: "29", what: "a watch continues across an override", seeds: 500, profile: overriding, history: func(h *entry.History, at uint64) {
		if h.Trim >= at+overrideGap {
			h.Trim = at
		}
	}},
	{rule: "28", what: "a transaction becomes visible part by part", seeds: 500, profile: transacting, splits: true},
	{rule: "28", what: "a transaction is judged without the log's tail", seeds: 500, profile: transacting, onBefore: func(n *simNode, ev Event) func() {
		propose, ok := ev.(*Propose)
		if !ok || propose.Entry.Op != entry.OpTransaction || n.core.partitions[propose.Partition] == nil {
			return nil
		}
		tail := &n.core.partitions[propose.Partition].tail
		kept := make(map[*entry.Entry]entry.Op)
		for i := range tail.len() {
			e := tail.at(i).entry
			kept[e], e.Op = e.Op, entry.OpNoop
		}
		return func() {
			for e, op := range kept {
				e.Op = op
			}
		}
	}},
	{rule: "28", what: "a transaction is judged by what was read before other entries were applied", seeds: 500, profile: transacting, onBefore: func(n *simNode, ev Event) func() {
		if propose, ok := ev.(*Propose); ok && propose.Ahead != nil && n.core.partitions[propose.Partition] != nil {
			propose.Ahead.Mark = n.core.partitions[propose.Partition].applying
		}
		return nil
	}},
	{rule: "26", what: "a joiner repeats a jump with whatever log it has", seeds: 500, profile: raising, onAfter: jumpsWithAnyLog},
	{rule: "30", what: "a write needs only the in-sync set, however small", seeds: 500, profile: raising, onAfter: acceptsOneCopy},
	{rule: "(clocks)", what: "acks echo an earlier primary's clock", seeds: 4000, onAfter: func(n *simNode, _ Event) {
		for _, p := range n.core.partitionList {
			if p.role == roleFollower && p.ackSentAt == 0 {
				p.ackSentAt = n.clock().add(time.Hour)
			}
		}
	}},
}

// acrossGaps makes a primary treat any later epoch of its own as the one that follows.
func acrossGaps(n *simNode, ev Event) func() {
	configure, ok := ev.(*Configure)
	if !ok {
		return nil
	}
	for i := range configure.Partitions {
		next := &configure.Partitions[i]
		p := n.core.partitions[next.ID]
		if p != nil && p.role == rolePrimary && next.Primary == n.replica && next.Epoch > p.config.Epoch {
			p.config.Epoch = next.Epoch - 1
		}
	}
	return nil
}

// ackLowerEpochs makes a follower ignore epochs, so that it acks the entries of a deposed primary.
func ackLowerEpochs(l *link, f *Frame) {
	c := l.to.core
	keep := f.Appends[:0]
	for _, a := range f.Appends {
		p := c.partitions[a.Partition]
		if p == nil || a.Epoch >= p.config.Epoch {
			keep = append(keep, a)
			continue
		}
		q := c.ensurePeer(l.from.replica)
		q.pendingRejections = append(q.pendingRejections, Ack{
			Partition: a.Partition, Epoch: a.Epoch, Match: a.PrevSeq + uint64(len(a.Entries)), SentAt: f.SentAt, Barrier: a.Barrier,
		})
		c.wakePeer(q)
	}
	f.Appends = keep
}

// agreeBlindly makes a follower accept its own entries as the primary's if only their seqs are equal.
func agreeBlindly(l *link, f *Frame) {
	for i := range f.Appends {
		a := &f.Appends[i]
		p := l.to.core.partitions[a.Partition]
		if p == nil || a.PrevSeq > p.lastSeq {
			continue
		}
		have := min(uint64(len(a.Entries)), p.lastSeq-a.PrevSeq)
		a.Entries, a.PrevSeq = a.Entries[have:], a.PrevSeq+have
		a.PrevEpoch = p.epochAt(a.PrevSeq)
	}
}

// TestAblations removes one rule after another and expects some seed to detect a violation. A rule whose removal no
// seed detects is not tested.
//
// One half of rule 5 has no ablation: a promise is synced before its ack. With one log per node, the promise stands
// before the epoch's no-op. So an ack of the no-op cannot be durable before the promise. No primary opens without that
// ack (rule 7).
func TestAblations(t *testing.T) {
	slowtest.Mark(t)
	if raced {
		t.Skip("long, and without goroutines of its own")
	}
	// With no rule removed, the same profiles must show no violation. Otherwise the violations below would prove
	// little.
	controls := []ablation{{trusts: true, profile: copying}, {trusts: true, profile: syncingLate}}
	for _, profile := range []func(*profile){deposing, dropping, poisoned, settingBack, overriding, repeatingOver, abandoning, transacting, raising} {
		controls = append(controls, ablation{profile: profile})
	}
	for i := range controls {
		if seed, err := firstFailure(&controls[i], 1, *controlCount, new([sightings]int)); err != nil {
			t.Fatalf("nothing removed, and yet seed %d: %v", seed, err)
		}
	}
	for i := range ablations {
		a := &ablations[i]
		t.Run("rule "+a.rule+", "+a.what, func(t *testing.T) {
			seed, err := firstFailure(a, max(1, a.first), a.seeds, new([sightings]int))
			if err == nil {
				t.Fatalf("%d seeds did not notice", a.seeds)
			}
			caught, _, _ := strings.Cut(err.Error(), "\n")
			t.Logf("seed %d: %.150s", seed, caught)
		})
	}
}

// anybody returns a replica of the partition that need not be in sync, for the ablation of rule 3.
func (t *toyCoordinator) anybody(current *ring.Partition) ring.Replica {
	if n := t.absent(current); n != nil {
		return n.replica
	}
	return pick(t.w, append(current.InSync, current.Joining...)...)
}
