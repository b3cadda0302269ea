package replica

import (
	"fmt"
	"time"

	"github.com/kringdb/kring/ring"
)

// client executes one operation at a time. It sends a read once. It retries a mutation under the same id, with rising
// attempt numbers, until it gets an answer or the time is up.
type client struct {
	w         *world
	table     []ring.Partition // newest configurations that the client knows
	stale     []ring.Partition // older configurations, which some reads use to test the leases
	seen      []uint64         // newest version of each key in any answer
	committed []uint64         // newest commit point of each partition in any answer
	stopped   bool
}

func newClient(w *world) *client {
	c := newClientOf(w)
	w.after(w.between(0, w.profile.think), c.next)
	return c
}

func (c *client) next() {
	if c.stopped {
		return
	}
	w := c.w
	o := &op{key: w.rnd.IntN(w.profile.keys)}
	o.partition = ring.PartitionID(o.key % w.profile.partitions)
	if w.chance(0.15) {
		c.refresh(o.partition)
	}
	if w.chance(0.1) {
		c.stale[o.partition] = c.table[o.partition]
	}
	again := func() { w.after(w.between(0, 2*w.profile.think), c.next) }
	if w.profile.across && w.chance(0.6) {
		c.nextAcross(again)
		return
	}
	if w.profile.transacts && w.chance(0.4) {
		c.drawTransaction(o)
		c.begin(o, again)
		return
	}
	switch x := w.rnd.IntN(100); {
	case x < 45:
		o.kind, o.near = opGet, w.profile.near && w.chance(0.5)
	case x < 72:
		o.kind = opPut
		if w.profile.expires && w.chance(0.4) {
			o.ttl = uint64(w.between(20*time.Millisecond, 1500*time.Millisecond).Milliseconds())
		}
	case x < 84:
		o.kind, o.delta = opIncrement, w.rnd.Int64N(2000)-1000
	default:
		o.kind = opDelete
	}
	if o.kind != opGet {
		o.existed = w.chance(0.5)
		switch x := w.rnd.IntN(100); {
		case x < 25:
			o.condition = &Condition{IfVersions: []uint64{c.seen[o.key]}}
		case x < 32:
			o.condition = &Condition{IfAbsent: true}
		case x < 38:
			o.condition = &Condition{IfExists: true}
		case x < 42:
			o.condition = &Condition{IfNotVersions: []uint64{c.seen[o.key]}}
		}
	}
	c.begin(o, again)
}

// begin gives o its number and sends the first attempt. It calls then once, when the operation has ended.
func (c *client) begin(o *op, then func()) {
	w := c.w
	w.ops = append(w.ops, o)
	o.number, o.w, o.known = uint64(len(w.ops)), w, c.committed[o.partition]
	o.retryDeadline = w.now + int64(w.between(300*time.Millisecond, 3*time.Second))
	w.stamp++
	o.call = w.stamp
	c.try(o, then)
}

// refresh reads the configuration of a partition from the coordinators. A client never returns to an older one.
func (c *client) refresh(p ring.PartitionID) { c.learn(&c.w.table.current[p]) }

func (c *client) learn(config *ring.Partition) {
	if config.Epoch > c.table[config.ID].Epoch {
		c.table[config.ID] = *config
	}
}

// try sends the next attempt to the primary that the client knows, or sometimes to a random node.
func (c *client) try(o *op, then func()) {
	w := c.w
	config := c.table[o.partition]
	if o.kind == opGet && w.chance(0.5) {
		config = c.stale[o.partition]
	}
	n := w.nodeOf(config.Primary)
	if w.chance(0.03) || o.near {
		n = pick(w, w.nodes...)
	}
	at := &attempt{op: o, number: uint32(len(o.attempts)) + 1, node: n, life: n.life}
	o.attempts = append(o.attempts, at)
	at.then = func(a *Answer) { c.answered(at, a, then) }
	if !n.up {
		at.ended = true
		c.refresh(o.partition)
		c.again(o, then)
		return
	}
	w.attempts = append(w.attempts, at)
	late := time.Duration(0)
	if o.kind != opGet && w.chance(0.1) {
		late = w.between(0, 600*time.Millisecond)
	}
	w.after(w.between(100*time.Millisecond, time.Second), func() {
		if o.latest() == at && o.state == opPending {
			o.uncertain = true // this attempt may still be executed
			c.refresh(o.partition)
			c.again(o, then)
		}
	})
	n.after(late, func() { n.serve(at, config.Epoch) })
}

// answered processes the end of an attempt. a is nil if the connection was lost. Only the latest attempt counts.
func (c *client) answered(at *attempt, a *Answer, then func()) {
	w, o := c.w, at.op
	if a != nil && a.Committed > c.committed[o.partition] {
		c.committed[o.partition] = a.Committed
	}
	if o.latest() != at || o.state != opPending {
		return
	}
	if a == nil {
		o.uncertain = true
		c.again(o, then)
		return
	}
	switch a.Verdict {
	case OK, PreconditionFailed:
		o.end(opDone)
		c.saw(o)
		then()
	case RequestTooOld:
		if at.number != 1 {
			w.fail("%v: attempt %d is too old: %+v", o, at.number, a)
		}
		o.end(opDropped)
		w.saw(sawTooOld)
		repeat := &op{kind: o.kind, key: o.key, partition: o.partition, condition: o.condition, existed: o.existed, delta: o.delta, ttl: o.ttl, parts: o.parts}
		c.begin(repeat, then)
	case OutcomeUnknown:
		o.uncertain = true
		if a.Forgotten {
			w.saw(sawForgotten)
			o.end(opUnknown)
			then()
			return
		}
		c.again(o, then)
	case NotPrimary:
		if a.Configuration != nil {
			c.learn(a.Configuration)
		} else if w.chance(0.5) {
			c.refresh(o.partition)
		}
		c.again(o, then)
	default:
		c.again(o, then)
	}
}

// again retries o, unless it is a read or its time is up.
func (c *client) again(o *op, then func()) {
	w := c.w
	if o.reads() || w.now > o.retryDeadline || c.stopped {
		o.end(opDropped)
		if o.uncertain {
			o.state = opUnknown
		}
		then()
		return
	}
	latest := o.latest()
	w.after(w.between(0, 60*time.Millisecond), func() {
		if o.latest() == latest && o.state == opPending {
			w.saw(sawRepeat)
			c.try(o, then)
		}
	})
}

// newProbe returns a client that writes to one partition every 50 ms. It sets accepted when a write succeeds.
func newProbe(w *world, p ring.PartitionID, accepted *bool) *client {
	c := newClientOf(w)
	var try func()
	try = func() {
		if c.stopped {
			return
		}
		c.refresh(p)
		w.after(50*time.Millisecond, try)
		o := &op{key: int(p), kind: opPut, partition: p}
		c.begin(o, func() { *accepted = *accepted || o.state == opDone })
	}
	try()
	return c
}

// newClientOf returns a client that sends nothing until a method is called.
func newClientOf(w *world) *client {
	return &client{
		w: w, table: append([]ring.Partition(nil), w.table.current...),
		stale: append([]ring.Partition(nil), w.table.current...), seen: make([]uint64, w.profile.keys),
		committed: make([]uint64, w.profile.partitions),
	}
}

func (o *op) String() string {
	what := [...]string{"get", "put", "delete", "increment", "transact from", "expiry of"}[o.kind]
	text := fmt.Sprintf("op %d: %s k%d", o.number, what, o.key)
	if o.near {
		text += " near"
	}
	if o.kind == opIncrement {
		text += fmt.Sprintf(" by %d", o.delta)
	}
	if o.ttl != 0 {
		text += fmt.Sprintf(" for %d ms", o.ttl)
	}
	if c := o.condition; c != nil {
		text += fmt.Sprintf(" if %+v", *c)
	}
	for _, p := range o.parts {
		text += fmt.Sprintf("; %s k%d if %+v", [...]string{"get", "put", "delete"}[p.kind], p.key, p.condition)
	}
	return text
}

func (at *attempt) String() string { return fmt.Sprintf("%v, attempt %d", at.op, at.number) }
