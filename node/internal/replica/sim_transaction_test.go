package replica

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// part is one part of a transaction: a get, a put or a delete. A get with a condition is a check in a transaction that
// writes.
type part struct {
	key       int
	kind      opKind
	condition *Condition
}

// checked reports whether the answer contains the state of p's key if nothing was logged.
func (p *part) checked() bool { return p.kind == opGet || p.condition != nil }

// reads reports whether o never logs anything.
func (o *op) reads() bool {
	return o.kind == opGet || o.kind == opTransact && !slices.ContainsFunc(o.parts, func(p part) bool { return p.kind != opGet })
}

// drawTransaction makes o a transaction over some of the keys of its partition.
func (c *client) drawTransaction(o *op) {
	w := c.w
	o.kind = opTransact
	reads := w.chance(0.4)
	keys := w.rnd.Perm(keysOfPartition)[:2+w.rnd.IntN(keysOfPartition-1)]
	for _, k := range keys {
		p := part{key: int(o.partition) + k*w.profile.partitions, kind: opGet}
		if !reads {
			p.kind = pick(w, opGet, opPut, opPut, opDelete)
			switch x := w.rnd.IntN(10); {
			case x < 4:
				p.condition = &Condition{IfVersions: []uint64{c.seen[p.key]}}
			case x < 5:
				p.condition = &Condition{IfAbsent: true}
			case x < 6 || p.kind == opGet:
				p.condition = &Condition{IfExists: true}
			}
		}
		o.parts = append(o.parts, p)
	}
	o.key = o.parts[0].key
}

// saw remembers the versions that the answer to o contains.
func (c *client) saw(o *op) {
	if o.kind != opTransact {
		c.seen[o.key] = o.out.version
		return
	}
	states := o.out.states
	if len(states) == 0 {
		c.w.saw(sawTransaction)
	}
	for i := range o.parts {
		switch p := &o.parts[i]; {
		case len(o.out.states) == 0 && p.kind == opPut:
			c.seen[p.key] = o.out.version
		case len(o.out.states) == 0 && p.kind == opDelete:
			c.seen[p.key] = 0
		case len(states) > 0 && p.checked():
			c.seen[p.key], states = states[0].Version, states[1:]
		}
	}
}

// serveTransaction executes an attempt on the node. Sometimes the node reads the keys first, as package node does.
func (n *simNode) serveTransaction(at *attempt, epoch ring.Epoch, deadline Time) {
	w, o := n.w, at.op
	e := &entry.Entry{Op: entry.OpTransaction}
	ev := &Propose{Token: at, Partition: o.partition, Epoch: epoch, Entry: e, Deadline: deadline, KnownCommitted: o.known}
	shares := []txn.Share{{Partition: o.partition}}
	for i := range o.parts {
		if id := w.partitionOf(o.parts[i].key); id != shares[len(shares)-1].Partition {
			shares = append(shares, txn.Share{Partition: id})
		}
		o.addPart(&shares[len(shares)-1], &o.parts[i])
	}
	ev.Checks, e.Parts, ev.TTLs, ev.Others, ev.Reservation = shares[0].Checks, shares[0].Writes, shares[0].TTLs, shares[1:], o.reservation
	if !o.reads() {
		binary.LittleEndian.PutUint64(e.Request[:], o.number)
		e.Attempt = at.number
	}
	mark, ok := n.core.AppliedMark(o.partition)
	if !ok || w.chance(0.3) {
		n.step(ev)
		return
	}
	ev.Ahead = &Ahead{Mark: mark}
	for i := range ev.Checks {
		s, err := n.disk.State(o.partition, ev.Checks[i].Key, true)
		if err != nil {
			w.fail("reading %s: %v", ev.Checks[i].Key, err)
		}
		ev.Ahead.States = append(ev.Ahead.States, s)
	}
	n.after(pick(w, 0, time.Millisecond, 10*time.Millisecond), func() { n.step(ev) })
}

// addPart adds a part of o to the share of its partition.
func (o *op) addPart(s *txn.Share, p *part) {
	w := o.w
	if p.checked() {
		withValue := p.kind == opGet && (!w.profile.across || p.condition == nil)
		s.Checks = append(s.Checks, Check{Key: keyOf(p.key), Condition: p.condition, WithValue: withValue})
	}
	switch p.kind {
	case opPut:
		s.Writes = append(s.Writes, entry.Entry{Op: entry.OpPut, Key: keyOf(p.key), Value: strconv.AppendUint(nil, o.number, 10)})
		s.TTLs = append(s.TTLs, 0)
		if w.profile.expires && w.chance(0.3) {
			s.TTLs[len(s.TTLs)-1] = uint64(w.between(20*time.Millisecond, 1500*time.Millisecond).Milliseconds())
		}
	case opDelete:
		s.Writes, s.TTLs = append(s.Writes, entry.Entry{Op: entry.OpDelete, Key: keyOf(p.key)}), append(s.TTLs, 0)
	default:
	}
}

// transact applies a transaction to s. It returns false if the transaction or its answer does not fit s.
func (s *partitionState) transact(o *op) bool {
	holds, states := true, o.out.states
	for i := range o.parts {
		p := &o.parts[i]
		k := s.at(o.w, p.key)
		holds = holds && p.condition.Holds(k.told(), k.exists)
		if o.entry != nil || !p.checked() {
			continue
		}
		told := states[0]
		states = states[1:]
		if told.Exists != k.exists || told.Version != k.told() || k.exists && p.kind == opGet && numberOf(told.Value) != k.value {
			return false
		}
	}
	if o.entry == nil {
		return holds != o.out.failed
	}
	for i := range o.entry.Parts {
		e := &o.entry.Parts[i]
		k := s.at(o.w, int(e.Key[1]-'0'))
		*k = (keyState{})
		if e.Op == entry.OpPut {
			*k = keyState{exists: true, version: e.Seq, value: numberOf(e.Value), expires: e.Attributes.ExpiresMillis}
		}
	}
	return holds
}

// transacting is a profile in which clients mostly change several keys at once.
func transacting(p *profile) {
	deposing(p)
	p.partitions, p.transacts = 1, true
}
