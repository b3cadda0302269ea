package replica

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// change is a committed change of one key.
type change struct {
	key   int
	entry *entry.Entry
	prior uint64 // seq of the key's previous change; 0: none
}

// committedLogs is what the logs of all partitions have committed.
type committedLogs struct {
	w        *world
	entries  [][]*entry.Entry // indexed by partition, in order
	decided  map[entry.RunID]*entry.Entry
	changes  map[*op][]change
	seqs     [maxKeys][]uint64 // seqs of the changes of each key
	expiries []*op
}

// noLockRemains checks that no node and no in-sync disk has a lock, a decision or a waiting request at the end of a run.
func (w *world) noLockRemains() {
	fail := w.late
	if w.ablated().keepsLocks {
		fail = w.fail
	}
	for _, n := range w.nodes {
		if !n.up {
			continue
		}
		s := n.core.Transactions()
		if s.LockedKeys+s.Waiting+s.Decisions > 0 {
			fail("liveness: when all is quiet, %s still has %+v", n.replica.Node, s)
		}
		w.seen[sawRestart] += int(s.Restarts)
		w.seen[sawLockedRead] += int(s.Read)
		for id, p := range w.table.current {
			if pending := n.disk.state[id].pending; p.IsInSync(n.replica) && len(pending) > 0 {
				fail("liveness: when all is quiet, %s still stores %s in partition %d", n.replica.Node, describeEntry(pending[0].encoded), id)
			}
		}
	}
}

// visibleEverywhere checks that a listing would find all writes of a transaction that has just been acknowledged.
func (w *world) visibleEverywhere(o *op, decision *entry.Entry) {
	for _, vote := range decision.Run.Votes {
		seq := w.ghost.resolved[resolveKey{vote.Partition, decision.Run.ID}]
		if seq == 0 && len(w.ghost.eras[vote.Partition]) == 1 {
			w.fail("%v is acknowledged before partition %d has committed its writes", o, vote.Partition)
		}
	}
}

// resolveKey identifies the first OpResolve of a run in a partition.
type resolveKey struct {
	partition ring.PartitionID
	run       entry.RunID
}

// strictlySerializable checks the history of all partitions as a whole. An override may lose entries, and so half of a
// transaction. Nothing is promised then.
func (w *world) strictlySerializable() error {
	if w.seen[sawOverride] > 0 {
		return nil
	}
	logs := w.readLogs()
	if err := cmp.Or(logs.findChanges(), logs.atomic(), logs.wholeInBackups()); err != nil {
		return err
	}
	var history []porcupine.Operation
	for _, o := range slices.Concat(w.ops, w.wholeReads, logs.expiries) {
		h := porcupine.Operation{ClientId: int(o.number), Input: o, Call: o.call, Return: o.ret}
		switch {
		case o.state == opDone && o.ret != 0:
		case o.entry != nil:
			h.Return = math.MaxInt64
		default:
			continue
		}
		history = append(history, h)
	}
	slices.SortFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	model := porcupine.Model{
		Init: func() any { return wholeState{} },
		Step: func(state, input, _ any) (bool, any) {
			s := state.(wholeState)
			ok := s.step(input.(*op), logs)
			return ok, s
		},
	}
	if !findsOrder(model, history, searchSteps) {
		return fmt.Errorf("the whole history is not strictly serializable:\n%s", describeHistory(history))
	}
	return nil
}

func (w *world) readLogs() *committedLogs {
	logs := &committedLogs{w: w, decided: make(map[entry.RunID]*entry.Entry), changes: make(map[*op][]change)}
	for id := range ring.PartitionID(w.profile.partitions) {
		var entries []*entry.Entry
		committed := w.ghost.newest(id).committed
		for _, seq := range slices.Sorted(maps.Keys(committed)) {
			e := new(entry.Entry)
			if err := entry.Decode(committed[seq], e); err != nil {
				w.fail("partition %d: committed entry %d: %v", id, seq, err)
			}
			entries = append(entries, e)
			if e.Op == entry.OpDecide {
				logs.decided[e.Run.ID] = e
			}
		}
		logs.entries = append(logs.entries, entries)
	}
	return logs
}

// findChanges gives each committed change to the operation that has caused it.
func (l *committedLogs) findChanges() error {
	for id, entries := range l.entries {
		for _, e := range entries {
			var o *op
			switch {
			case e.Op == entry.OpExpire:
				o = l.w.ghost.expiries[expiryKey{ring.PartitionID(id), e.Seq, e.Epoch}]
				l.expiries = append(l.expiries, o)
			case e.Op == entry.OpResolve && len(e.Parts) > 0:
				decision := l.decided[e.Run.ID]
				if decision == nil {
					return fmt.Errorf("half a transaction: entry %d of partition %d commits run %v, which is not decided", e.Seq, id, e.Run.ID)
				}
				o = l.w.ops[requestNumber(decision.Request)-1]
			case !e.Request.IsZero():
				o = l.w.ops[requestNumber(e.Request)-1]
				if o.entry != nil {
					return fmt.Errorf("%v is executed twice, as entries %d and %d", o, o.entry.Seq, e.Seq)
				}
				o.entry = e
			}
			if e.Op.ChangesKey() {
				l.add(o, e)
			}
			for i := range e.Parts {
				l.add(o, &e.Parts[i])
			}
		}
	}
	return nil
}

func (l *committedLogs) add(o *op, e *entry.Entry) {
	c := change{key: int(e.Key[1] - '0'), entry: e}
	if seqs := l.seqs[c.key]; len(seqs) > 0 {
		c.prior = seqs[len(seqs)-1]
	}
	l.changes[o], l.seqs[c.key] = append(l.changes[o], c), append(l.seqs[c.key], e.Seq)
}

// atomic checks that each transaction has written all its keys once, or none, and that its client got the true outcome.
func (l *committedLogs) atomic() error {
	for _, o := range l.w.ops {
		if o.entry != nil && (o.state == opDropped || o.state == opDone && o.out.failed) {
			return fmt.Errorf("%v got %+v in state %d, and yet is committed as entry %d", o, o.out, o.state, o.entry.Seq)
		}
		if o.entry == nil {
			continue
		}
		for _, p := range o.parts {
			count := 0
			for _, c := range l.changes[o] {
				if c.key == p.key && (c.entry.Op == entry.OpDelete || numberOf(c.entry.Value) == int64(o.number)) {
					count++
				}
			}
			if p.kind != opGet && count != 1 {
				return fmt.Errorf("half a transaction, or more than one: %v has written k%d %d times", o, p.key, count)
			}
		}
		if o.entry.Op == entry.OpDecide {
			l.w.saw(sawDecided)
		}
	}
	return nil
}

// wholeInBackups checks that the positions of each backup cover all changes of a transaction, or none.
func (l *committedLogs) wholeInBackups() error {
	for _, positions := range l.w.backups {
		for _, o := range l.w.ops {
			covered := 0
			for _, c := range l.changes[o] {
				if c.entry.Seq <= positions[l.w.partitionOf(c.key)] {
					covered++
				}
			}
			if covered != 0 && covered != len(l.changes[o]) {
				return fmt.Errorf("the backup at %v holds %d of the %d changes of %v", positions, covered, len(l.changes[o]), o)
			}
		}
	}
	return nil
}

// wholeState is the state of all keys.
type wholeState [maxKeys]struct {
	keyState
	changed uint64 // seq of the last change, which may be a delete
}

// step applies o to s. It returns false if o or its answer does not fit s. The logs give the order of each key's changes, so
// Porcupine need not try others.
func (s *wholeState) step(o *op, logs *committedLogs) bool {
	changes := logs.changes[o]
	if slices.ContainsFunc(changes, func(c change) bool { return s[c.key].changed != c.prior }) {
		return false
	}
	if o.kind == opTransact {
		if !s.fits(o, logs) {
			return false
		}
	} else if ok, _ := o.step(s[o.key].keyState); !ok {
		return false
	}
	for _, c := range changes {
		k, e := &s[c.key], c.entry
		k.keyState, k.changed = (keyState{}), e.Seq
		if e.Op == entry.OpPut {
			k.keyState = keyState{exists: true, version: e.Seq, value: numberOf(e.Value), expires: e.Attributes.ExpiresMillis}
		}
	}
	return true
}

// fits reports whether the conditions of a transaction, and the states in its answer, agree with s.
func (s *wholeState) fits(o *op, logs *committedLogs) bool {
	states, failed := o.out.states, false
	for i := range o.parts {
		p := &o.parts[i]
		k := &s[p.key]
		bySince := p.condition != nil && p.condition.AbsentSince != 0
		holds := p.condition.Holds(k.told(), k.exists) && (!bySince || k.changed <= p.condition.AbsentSince)
		if !o.out.failed && !holds {
			return false
		}
		if o.entry != nil || !p.checked() {
			continue
		}
		told := states[0]
		states = states[1:]
		switch {
		case told.Skipped && o.out.failed:
			continue
		case told.Exists != k.exists, told.Version != k.told(), k.exists && p.condition == nil && numberOf(told.Value) != k.value:
			return false
		case told.Failed && holds && !bySince: // AbsentSince may fail needlessly
			return false
		case told.Absence != 0 && !logs.absentAt(p.key, k.changed, told.Absence):
			return false
		}
		failed = failed || told.Failed
	}
	return failed == o.out.failed
}

// absentAt reports whether entry changed is the last change of a key up to entry at.
func (l *committedLogs) absentAt(key int, changed, at uint64) bool {
	return changed <= at && !slices.ContainsFunc(l.seqs[key], func(seq uint64) bool { return changed < seq && seq <= at })
}
