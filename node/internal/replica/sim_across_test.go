package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// In some runs, clients send transactions across partitions (package txn), beside requests for single keys. This file has
// what clients and backups do in these runs. sim_across_check_test.go checks the history of all partitions as a whole.

// maxKeys is the largest number of keys in such a run.
const maxKeys = 8

// goAcross turns a profile into one with transactions across partitions.
func (w *world) goAcross() {
	p := &w.profile
	p.transacts, p.partitions = false, max(p.partitions, 2)
	p.keys = min(2*p.partitions, maxKeys)
	if w.without == nil { // a transaction needs several partitions at once, so it needs longer times without a fault
		p.think, p.faultEvery, p.clients = p.think/3, 2*p.faultEvery, p.clients+1
	}
	if p.raises && w.chance(0.7) {
		p.overrides = false // raised versions lose nothing, so the history must hold
	}
	w.after(w.between(0, 500*time.Millisecond), w.backUp)
	if !p.calm && w.chance(0.2) {
		w.after(0, w.fillDisk)
	}
}

func (w *world) partitionOf(key int) ring.PartitionID {
	return ring.PartitionID(key % w.profile.partitions)
}

// fillDisk makes a random disk nearly full for a while, again and again.
func (w *world) fillDisk() {
	if !w.healed {
		pick(w, w.nodes...).disk.fullUntil = w.now + int64(w.between(0, 500*time.Millisecond))
		w.after(w.between(0, time.Second), w.fillDisk)
	}
}

// echo delivers some messages of a frame again, much later. They may arrive after their run has ended.
func (w *world) echo(l *link, f *Frame) {
	for _, m := range f.Messages {
		if !w.healed && w.chance(max(0.1, w.profile.echoes)) {
			w.deliver(l, &Frame{Messages: []*txn.Message{m}}, w.now+int64(w.between(0, pick(w, 30*time.Millisecond, time.Second))))
		}
	}
}

// tickAt gives the core the tick that it has requested.
func (n *simNode) tickAt(at Time) {
	if at == 0 || at >= n.nextTick {
		return
	}
	n.nextTick = at
	n.after(max(time.Duration(at-n.clock()), 2*time.Millisecond), func() {
		n.nextTick = n.clock().add(tickEvery)
		n.step(&Tick{})
	})
}

// nextAcross runs one operation with several keys, and then calls then.
func (c *client) nextAcross(then func()) {
	w := c.w
	parts := c.drawParts()
	switch x := w.rnd.IntN(100); {
	case x < 20:
		c.readAcross(parts, 0, func(*op) { then() })
	case x < 28: // under locks
		c.begin(transactionOf(w, parts), then)
	case x < 33:
		c.addConditions(parts)
		c.readAcross(parts, 0, func(*op) { then() })
	case x < 70:
		c.update(parts, then)
	default:
		for i := range parts {
			parts[i].kind = pick(w, opGet, opPut, opPut, opPut, opDelete)
		}
		parts[w.rnd.IntN(len(parts))].kind = opPut
		c.addConditions(parts)
		c.begin(transactionOf(w, parts), then)
	}
}

// drawParts returns gets of some keys. The parts of the first key's partition come first, and the others are sorted by
// partition. The states of an answer have the same order.
func (c *client) drawParts() (parts []part) {
	w := c.w
	for _, key := range w.rnd.Perm(w.profile.keys)[:pick(w, 2, 2, 3, 4)] {
		parts = append(parts, part{key: key, kind: opGet})
	}
	home := w.partitionOf(parts[0].key)
	rank := func(p part) int {
		if id := w.partitionOf(p.key); id != home {
			return int(id)
		}
		return -1
	}
	slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(rank(a), rank(b)) })
	return parts
}

// addConditions gives a condition to every get, which becomes a check, and to some writes.
func (c *client) addConditions(parts []part) {
	for i := range parts {
		p := &parts[i]
		switch x := c.w.rnd.IntN(10); {
		case x < 1:
			p.condition = &Condition{IfAbsent: true}
		case x < 2:
			p.condition = &Condition{IfVersions: []uint64{c.seen[p.key]}}
		case x < 4 || p.kind == opGet:
			p.condition = &Condition{IfExists: true}
		}
	}
}

func transactionOf(w *world, parts []part) *op {
	return &op{kind: opTransact, key: parts[0].key, partition: w.partitionOf(parts[0].key), parts: parts}
}

// unchanged returns the condition that a key still has a state.
func unchanged(s *State) *Condition {
	if s.Exists {
		return &Condition{IfVersions: []uint64{s.Version}}
	}
	return &Condition{AbsentSince: s.Absence}
}

// update reads keys, and then writes some of them on the condition that none has changed.
func (c *client) update(gets []part, then func()) {
	w, reservation := c.w, uint64(0)
	if w.chance(0.3) {
		reservation = 1 + w.rnd.Uint64N(1<<60)
	}
	c.readAcross(gets, reservation, func(read *op) {
		if read == nil {
			then()
			return
		}
		parts := slices.Clone(gets)
		for i := range parts {
			parts[i].kind, parts[i].condition = pick(w, opGet, opPut, opPut, opDelete), unchanged(&read.out.states[i])
		}
		parts[w.rnd.IntN(len(parts))].kind = opPut
		write := transactionOf(w, parts)
		write.reservation = reservation
		w.after(w.between(0, pick(w, time.Millisecond, w.profile.think)), func() { c.begin(write, then) })
	})
}

// readAcross reads or checks keys in two rounds, as package client does. If both succeed, the whole read enters the history,
// and then gets it. Otherwise then gets nil.
func (c *client) readAcross(parts []part, reservation uint64, then func(*op)) {
	w := c.w
	whole := transactionOf(w, parts)
	w.stamp++
	whole.w, whole.call = w, w.stamp
	succeed := func() {
		whole.end(opDone)
		w.wholeReads = append(w.wholeReads, whole)
		w.saw(sawWholeRead)
		then(whole)
	}
	c.round(parts, reservation, func(states []State) {
		whole.out.states = states
		if states == nil {
			then(nil)
			return
		}
		if w.ablated().readsOnce {
			succeed()
			return
		}
		checks := slices.Clone(parts)
		for i := range checks {
			checks[i].condition = unchanged(&states[i])
		}
		c.round(checks, 0, func(states []State) {
			if states == nil {
				then(nil)
				return
			}
			succeed()
		})
	})
}

// round sends one transaction to each partition of parts. then gets all states, or nil if one transaction has failed.
func (c *client) round(parts []part, reservation uint64, then func([]State)) {
	w := c.w
	var ops []*op
	for from, to := 0, 1; from < len(parts); from, to = to, to+1 {
		for to < len(parts) && w.partitionOf(parts[to].key) == w.partitionOf(parts[from].key) {
			to++
		}
		ops = append(ops, transactionOf(w, parts[from:to]))
	}
	missing := len(ops)
	ended := func() {
		missing--
		if missing > 0 {
			return
		}
		var states []State
		for _, o := range ops {
			if o.state != opDone || o.out.failed {
				then(nil)
				return
			}
			states = append(states, o.out.states...)
		}
		then(states)
	}
	for _, o := range ops {
		o.reservation = reservation
		w.after(w.between(0, pick(w, time.Millisecond, 30*time.Millisecond)), func() { c.begin(o, ended) })
	}
}

// simBackup takes the positions of a backup, as a gateway does. The nodes begin to hold at different times, and end at different
// times.
type simBackup struct {
	w         *world
	lives     []int // the life of each node when it began to hold
	missing   int
	positions map[ring.PartitionID]uint64
	refused   bool
}

// backUp takes positions, again and again.
func (w *world) backUp() {
	if w.healed {
		return
	}
	b := &simBackup{w: w, lives: make([]int, len(w.nodes)), positions: make(map[ring.PartitionID]uint64)}
	pause := pick(w, 0, 0, 50*time.Millisecond)
	if w.profile.calm {
		pause = 0 // a lock that lasts must mean a deadlock
	}
	for _, n := range w.nodes {
		n.after(0, func() { n.step(&Pause{Until: n.clock().add(2 * pause)}) })
	}
	w.after(pause, func() {
		b.onAll(b.hold, func() { b.onAll(b.release, b.end) })
	})
}

// onAll calls do for every node, each after a random delay. Afterwards it calls then.
func (b *simBackup) onAll(do func(*simNode), then func()) {
	b.missing = len(b.w.nodes)
	for _, n := range b.w.nodes {
		b.w.after(b.w.between(0, 10*time.Millisecond), func() {
			if n.up && n.pausedUntil <= b.w.now {
				do(n)
			}
			b.missing--
			if b.missing == 0 {
				then()
			}
		})
	}
}

func (b *simBackup) hold(n *simNode) { n.holds, b.lives[n.index] = true, n.life }

func (b *simBackup) release(n *simNode) {
	if b.lives[n.index] != n.life {
		return
	}
	for _, p := range n.core.LeasedPositions(n.clock()) {
		b.positions[p.Partition] = p.Taken
		b.refused = b.refused || p.Unsettled && !b.w.ablated().backsUpAnything
	}
	n.holds = false
	n.applySoon()
}

func (b *simBackup) end() {
	w := b.w
	for _, n := range w.nodes {
		if n.holds { // it was paused, so its hold has run out
			n.holds = false
			n.applySoon()
		}
	}
	if len(b.positions) == w.profile.partitions && !b.refused {
		w.saw(sawBackup)
		w.backups = append(w.backups, b.positions)
	}
	w.after(w.between(0, 500*time.Millisecond), w.backUp)
}
