package replica

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
)

// These ablations remove the rules of package txn. That package has no switch for it. So they change private fields of its
// Table, or put a brokenLog between a Table and its partition.

// field returns a private field of t.
func field(t *txn.Table, name string) reflect.Value {
	f := reflect.ValueOf(t).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), unsafe.Pointer(f.UnsafeAddr())).Elem()
}

func eachTable(n *simNode, do func(p *partition)) {
	for _, p := range n.core.partitionList {
		if p.txnTable != nil {
			do(p)
		}
	}
}

// brokenLog is the txn.Log and the txn.Host of one Table.
type brokenLog struct {
	*partitionLog
	transactionHost
	hooks    *logHooks
	appended []*entry.Entry
}

// logHooks say how a brokenLog differs.
type logHooks struct {
	appending       func(l *brokenLog, e *entry.Entry)
	appended        func(l *brokenLog, e *entry.Entry)
	send            func(l *brokenLog, m *txn.Message) // replaces Send
	unleased        txn.Kind                           // such messages need no lease
	answer          func(l *brokenLog, token any, r txn.Result)
	unleasedAnswers []txn.Outcome // such answers need no lease
}

func (l *brokenLog) Append(e *entry.Entry) {
	if l.hooks.appending != nil {
		l.hooks.appending(l, e)
	}
	l.partitionLog.Append(e)
	l.appended = append(l.appended, e)
	if l.hooks.appended != nil {
		l.hooks.appended(l, e)
	}
}

func (l *brokenLog) Send(m *txn.Message) {
	if l.hooks.send != nil {
		l.hooks.send(l, m)
		return
	}
	l.transactionHost.Send(m)
}

func (l *brokenLog) SendLeased(m *txn.Message, after uint64) {
	if m.Kind == l.hooks.unleased && after <= l.Applied() {
		l.Send(m)
		return
	}
	l.partitionLog.SendLeased(m, after)
}

func (l *brokenLog) Answer(token any, deadline txn.Time, r txn.Result) {
	if l.hooks.answer != nil {
		l.hooks.answer(l, token, r)
	}
	if r.States != nil && slices.Contains(l.hooks.unleasedAnswers, r.Outcome) {
		members := l.p.members
		defer func() { l.p.members = members }()
		l.p.members = nil // a primary that is alone needs no lease
	}
	l.partitionLog.Answer(token, deadline, r)
}

// tell sends a message about the run of e.
func (l *brokenLog) tell(kind txn.Kind, e *entry.Entry, to entry.Vote) {
	l.transactionHost.Send(&txn.Message{Kind: kind, From: l.p.id, To: to.Partition, Run: e.Run.ID, Seq: to.Seq})
}

// breaking returns a hook that gives every Table a brokenLog.
func breaking(hooks logHooks) func(*simNode, Event) {
	return func(n *simNode, _ Event) {
		eachTable(n, func(p *partition) {
			if own, ok := field(p.txnTable, "log").Interface().(*partitionLog); ok {
				l := reflect.ValueOf(&brokenLog{partitionLog: own, transactionHost: transactionHost{n.core}, hooks: &hooks})
				field(p.txnTable, "log").Set(l)
				field(p.txnTable, "host").Set(l)
			}
		})
	}
}

// onOp returns a hook that calls do for entries of one kind.
func onOp(op entry.Op, do func(l *brokenLog, e *entry.Entry)) func(*brokenLog, *entry.Entry) {
	return func(l *brokenLog, e *entry.Entry) {
		if e.Op == op {
			do(l, e)
		}
	}
}

// ignoringLocks returns a hook that hides all locks from some events. These events must not release a lock.
func ignoringLocks(which func(Event) bool) func(*simNode, Event) func() {
	return func(n *simNode, ev Event) func() {
		if !which(ev) {
			return nil
		}
		var undo []func()
		eachTable(n, func(p *partition) {
			locked := field(p.txnTable, "lockByKey")
			hidden := reflect.ValueOf(locked.Interface())
			if hidden.Len() == 0 {
				return
			}
			locked.SetZero()
			undo = append(undo, func() {
				for key, lock := range locked.Seq2() {
					hidden.SetMapIndex(key, lock)
				}
				locked.Set(hidden)
			})
		})
		return func() {
			for _, f := range undo {
				f()
			}
		}
	}
}

func isA[T Event](ev Event) bool {
	_, ok := ev.(T)
	return ok
}

// proposes returns a test for proposals within one partition that write, or that do not.
func proposes(writes bool) func(Event) bool {
	return func(ev Event) bool {
		p, ok := ev.(*Propose)
		return ok && len(p.Others) == 0 && p.mayWrite() == writes
	}
}

// carries returns a test for frames whose messages are all of one kind.
func carries(kind txn.Kind) func(Event) bool {
	return func(ev Event) bool {
		r, ok := ev.(*Received)
		return ok && len(r.Frame.Messages) > 0 && !slices.ContainsFunc(r.Frame.Messages, func(m *txn.Message) bool { return m.Kind != kind })
	}
}

// zeroing returns a hook that clears a field of every Table before every event.
func zeroing(name string) func(*simNode, Event) func() {
	return func(n *simNode, _ Event) func() {
		eachTable(n, func(p *partition) { field(p.txnTable, name).SetZero() })
		return nil
	}
}

// commitAnyLock makes a Commit name the newest lock of its run.
func commitAnyLock(l *link, f *Frame) {
	f.Messages = slices.Clone(f.Messages)
	for i, m := range f.Messages {
		p := l.to.core.partitions[m.To]
		if m.Kind != txn.Commit || p == nil || p.txnTable == nil {
			continue
		}
		for _, e := range field(p.txnTable, "log").Interface().(*brokenLog).appended {
			if e.Op == entry.OpPrepare && e.Run.ID == m.Run {
				changed := *m
				changed.Seq, f.Messages[i] = e.Seq, &changed
			}
		}
	}
}

// abortUnknown aborts a decided run when its client learns that the outcome is unknown.
func abortUnknown(l *brokenLog, token any, r txn.Result) {
	for _, e := range l.appended {
		if r.Outcome == txn.Unknown && e.Op == entry.OpDecide && requestNumber(e.Request) == token.(*attempt).op.number {
			for _, v := range e.Run.Votes {
				l.tell(txn.Abort, e, v)
			}
		}
	}
}

// crossing is a profile with many transactions across partitions, and with deposed primaries that stay alive.
func crossing(p *profile) {
	deposing(p)
	p.across, p.partitions, p.expires = true, 3, false
	p.remembers, p.requests = 10*time.Second, 1<<20
	p.delay, p.sync, p.lateChance = 5*time.Millisecond, 5*time.Millisecond, 0
}

// crossingFailovers is crossing with quick failovers and lost messages.
func crossingFailovers(p *profile) {
	crossing(p)
	p.configure, p.supervises, p.loss, p.sync = 50*time.Millisecond, true, 0.03, 30*time.Millisecond
	p.often = func(w *world) { w.crash(pick(w, w.nodes...)) }
}

// crossingEchoes is crossing in which most messages arrive twice, and many get lost.
func crossingEchoes(p *profile) {
	crossing(p)
	p.echoes, p.loss, p.clients = 0.9, 0.08, 2
}

// crossingDeposed is crossing in which a deposed primary still exchanges the messages of transactions, but hears of no new epoch.
func crossingDeposed(p *profile) {
	crossing(p)
	p.nodes, p.configure, p.faultEvery, p.loss = 5, 50*time.Millisecond, time.Second, 0.02
	p.chaos, p.clients = 6*time.Second, 6
	p.often = func(w *world) {
		current := pick(w, w.table.current...)
		old, heir := w.nodeOf(current.Primary), w.nodeOf(pick(w, current.InSync...))
		if old == heir || len(current.InSync) < 3 {
			return
		}
		old.deafen(4 * time.Second)
		desired := current.Clone()
		desired.Primary, desired.InSync = heir.replica, without(desired.InSync, old.replica)
		w.table.try(current, desired)
	}
}

// crossingCalmly is crossing without any fault.
func crossingCalmly(p *profile) {
	crossing(p)
	p.calm, p.hangs, p.drops, p.chaos = true, false, false, 3*time.Second
	p.configure, p.delay, p.sync = time.Millisecond, time.Millisecond, time.Millisecond
}

// crossingExpiries is crossingCalmly with TTLs and slow disks.
func crossingExpiries(p *profile) {
	crossingCalmly(p)
	p.expires, p.sync, p.clients = true, 30*time.Millisecond, 2
}

var acrossAblations = []ablation{
	{rule: "1", what: "a retry starts a second run", seeds: 2000, profile: crossingFailovers, onBefore: zeroing("runByRequestID")},
	{rule: "1", what: "a new primary uses the IDs of runs again", seeds: 2000, profile: crossingFailovers, onBefore: zeroing("epoch")},
	{
		rule: "2", what: "keys that are only checked stay unlocked", seeds: 2000, profile: crossingCalmly,
		onAfter: breaking(logHooks{appending: onOp(entry.OpPrepare, func(_ *brokenLog, e *entry.Entry) {
			for i := range e.Run.Held {
				if held := &e.Run.Held[i]; held.Op == entry.OpNoop {
					held.Key = []byte("another")
				}
			}
		})}),
	},
	{
		rule: "2", what: "a participant votes before its Prepare is committed", first: 413, seeds: 2000, profile: crossingFailovers,
		onAfter: breaking(logHooks{appended: onOp(entry.OpPrepare, func(l *brokenLog, e *entry.Entry) {
			if e.Run.Held[0].Op != entry.OpNoop {
				l.tell(txn.Vote, e, entry.Vote{Partition: e.Run.ID.Home, Seq: e.Seq})
			}
		})}),
	},
	{rule: "3", what: "gets ignore locks", first: 119, seeds: 2000, profile: crossingCalmly, onBefore: ignoringLocks(isA[*Read])},
	{rule: "3", what: "writes ignore locks", seeds: 2000, profile: crossingCalmly, onBefore: ignoringLocks(proposes(true))},
	{rule: "3", what: "expiries ignore locks", first: 127, seeds: 4000, profile: crossingExpiries, onBefore: ignoringLocks(isA[*Expire])},
	{rule: "3", what: "Prepares ignore locks", seeds: 2000, profile: crossingCalmly, onBefore: ignoringLocks(carries(txn.Prepare))},
	{rule: "3", what: "decisions ignore locks", first: 180, seeds: 2000, profile: crossingCalmly, onBefore: ignoringLocks(carries(txn.Vote))},
	{rule: "4", what: "a get keeps what it has read under a lock", first: 1187, seeds: 4000, profile: crossingCalmly, onBefore: zeroing("lastUnlockAt")},
	{
		rule: "5", what: "younger runs wait too", seeds: 2000, profile: crossingCalmly,
		onAfter: breaking(logHooks{appending: onOp(entry.OpPrepare, func(_ *brokenLog, e *entry.Entry) { e.Run.Age.Millis = math.MaxUint64 })}),
	},
	{
		rule: "6", what: "Commit is sent before the decision is committed", first: 306, seeds: 2000, profile: crossingFailovers,
		onAfter: breaking(logHooks{appended: onOp(entry.OpDecide, func(l *brokenLog, e *entry.Entry) {
			for _, v := range e.Run.Votes {
				l.tell(txn.Commit, e, v)
			}
		})}),
	},
	{rule: "6", what: "a decided run is aborted after a timeout", seeds: 2000, profile: crossingFailovers, onAfter: breaking(logHooks{answer: abortUnknown})},
	{rule: "7", what: "a Commit takes any lock of its run", first: 428, seeds: 4000, profile: crossingEchoes, onAfter: breaking(logHooks{}), onReceive: commitAnyLock},
	{
		rule: "7", what: "a participant confirms before its Resolve is committed", seeds: 2000, profile: crossingCalmly,
		onAfter: breaking(logHooks{appended: onOp(entry.OpResolve, func(l *brokenLog, e *entry.Entry) {
			l.tell(txn.Confirm, e, entry.Vote{Partition: e.Run.ID.Home})
		})}),
	},
	{
		rule: "8", what: "the home answers without confirmations", seeds: 2000, profile: crossingCalmly,
		onAfter: breaking(logHooks{send: func(l *brokenLog, m *txn.Message) {
			l.transactionHost.Send(m)
			if m.Kind == txn.Commit {
				l.transactionHost.Send(&txn.Message{Kind: txn.Confirm, From: m.To, To: m.From, Run: m.Run})
			}
		}}),
	},
	{
		rule: "8", what: "the home forgets without confirmations", seeds: 2000, profile: crossingFailovers,
		onAfter: breaking(logHooks{appended: onOp(entry.OpDecide, func(l *brokenLog, e *entry.Entry) {
			l.partitionLog.Append(&entry.Entry{Op: entry.OpForget, Run: &entry.Run{Forgotten: []uint32{e.Run.Slot}}})
		})}),
	},
	{
		rule: "9", what: "a participant never asks", seeds: 2000, profile: crossingFailovers, keepsLocks: true,
		onAfter: breaking(logHooks{send: func(l *brokenLog, m *txn.Message) {
			if m.Kind != txn.Ask {
				l.transactionHost.Send(m)
			}
		}}),
	},
	{
		rule: "9", what: "a lock times out", seeds: 2000, profile: crossingFailovers,
		onAfter: breaking(logHooks{send: func(l *brokenLog, m *txn.Message) {
			if m.Kind == txn.Ask {
				m = &txn.Message{Kind: txn.Abort, From: m.To, To: m.From, Run: m.Run}
			}
			l.transactionHost.Send(m)
		}}),
	},
	{rule: "10", what: "a home calls a run unknown without a lease", first: 1099, seeds: 20000, profile: crossingDeposed, onAfter: breaking(logHooks{unleased: txn.Abort})},
	{rule: "10", what: "a participant without the lock confirms without a lease", first: 312, seeds: 20000, profile: crossingDeposed, onAfter: breaking(logHooks{unleased: txn.Confirm})},
	{rule: "10", what: "a participant's condition fails without a lease", first: 401, seeds: 20000, profile: crossingDeposed, onAfter: breaking(logHooks{unleased: txn.Vote})},
	{rule: "10", what: "a home's condition fails without a lease", seeds: 20000, profile: crossingDeposed, onAfter: breaking(logHooks{unleasedAnswers: []txn.Outcome{txn.ConditionFailed}})},
	{rule: "10", what: "a home reads without a lease", first: 3616, seeds: 20000, profile: crossingDeposed, onAfter: breaking(logHooks{unleasedAnswers: []txn.Outcome{txn.OK}})},
	{rule: "11", what: "a new primary loads no locks", seeds: 2000, profile: crossingFailovers, loadsNo: entry.OpPrepare},
	{rule: "11", what: "a new primary loads no decisions", seeds: 2000, profile: crossingFailovers, loadsNo: entry.OpDecide},
	{rule: "12", what: "a read has one round", seeds: 2000, profile: crossingCalmly, readsOnce: true},
	{rule: "12", what: "the rounds ignore locks", first: 70, seeds: 2000, profile: crossingExpiries, onBefore: ignoringLocks(proposes(false))},
	{
		rule: "13", what: "deletes leave no mark", seeds: 2000, profile: crossingCalmly,
		onBefore: func(n *simNode, _ Event) func() {
			eachTable(n, func(p *partition) { p.recentDeletes = txn.NewDeletes(0) })
			return nil
		},
	},
	{rule: "14", what: "a backup's position may have open decisions", seeds: 2000, profile: crossingCalmly, backsUpAnything: true},
}

// TestAblationsAcross is TestAblations for the rules of package txn.
func TestAblationsAcross(t *testing.T) {
	slowtest.Mark(t)
	if raced {
		t.Skip("long, and without goroutines of its own")
	}
	for _, profile := range []func(*profile){crossingFailovers, crossingEchoes, crossingDeposed, crossingCalmly, crossingExpiries} {
		control := ablation{profile: profile, keepsLocks: true, onAfter: breaking(logHooks{})}
		if seed, err := firstFailure(&control, 1, *controlCount/4, new([sightings]int)); err != nil {
			t.Fatalf("nothing removed, and yet seed %d: %v", seed, err)
		}
	}
	for i := range acrossAblations {
		a := &acrossAblations[i]
		t.Run("rule "+a.rule+", "+a.what, func(t *testing.T) {
			seed, err := firstFailure(a, max(1, a.first), a.seeds, new([sightings]int))
			if err == nil {
				t.Fatalf("%d seeds did not notice", a.seeds)
			}
			caught, _, _ := strings.Cut(err.Error(), "\n")
			if strings.HasPrefix(caught, "panic") {
				t.Fatalf("seed %d: the ablation has broken more than its rule: %s", seed, caught)
			}
			t.Logf("seed %d: %.150s", seed, caught)
		})
	}
}
