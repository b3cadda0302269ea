package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// Package txn has the rules of transactions across partitions. This file connects it with the protocol: it uses the logs of
// the open primaries. txn_queue.go lets requests wait in its queues, and txn_router.go carries its messages.

// openTxnTable gives a partition that is about to open its locks and decisions. It returns false until they are read. If
// they cannot be read, the node stops, or repairs them before a later tick.
func (c *Core) openTxnTable(p *partition) bool {
	pending, ok := p.loadTxnState(&c.loader, func() { c.openIfReady(p) })
	if !ok {
		return false
	}
	p.txnLog = &partitionLog{c, p}
	p.txnTable = c.transactions.Open(p.id, p.config.Epoch, p.txnLog, pending)
	return true
}

func (c *Core) closeTxnTable(p *partition) {
	if p.txnTable != nil {
		p.txnTable.Close()
	}
	p.txnTable, p.recentDeletes, p.txnStateLoad = nil, nil, nil
}

// Transactions returns the counters and the state of this node's transactions across partitions.
func (c *Core) Transactions() txn.Stats { return c.transactions.Stats() }

// Decisions returns the number of transactions that this node has decided and not forgotten yet.
func (c *Core) Decisions() int { return c.transactions.Decisions() }

// localShare returns what ev does in its own partition.
func (ev *Propose) localShare() txn.Share {
	return txn.Share{Partition: ev.Partition, Checks: ev.Checks, Writes: ev.Entry.Parts, TTLs: ev.TTLs}
}

// mayWrite reports whether ev may change a key.
func (ev *Propose) mayWrite() bool {
	return ev.Entry.Op != entry.OpTransaction || len(ev.Entry.Parts) > 0 ||
		slices.ContainsFunc(ev.Others, func(s txn.Share) bool { return len(s.Writes) > 0 })
}

// reservesKeys reports whether ev is a read that reserves its keys.
func (ev *Propose) reservesKeys() bool {
	return ev.Reservation != 0 && len(ev.Others) == 0 && ev.isGetTransaction()
}

func (ev *Propose) isGetTransaction() bool { return len(ev.Checks) > 0 && ev.Checks[0].WithValue }

// lastDeleteBound returns an entry after which key was not deleted.
func (p *partition) lastDeleteBound(key []byte) uint64 {
	if p.recentDeletes == nil {
		p.recentDeletes = txn.NewDeletes(p.applied)
		for i := range p.tail.len() {
			p.recentDeletes.Note(p.tail.at(i).entry)
		}
	}
	return p.recentDeletes.Of(key)
}

// conditionHolds reports whether a key in state s, its newest, meets a condition.
func (p *partition) conditionHolds(key []byte, k *Condition, s *State) bool {
	if !k.Holds(s.Version, s.Exists) || k != nil && !p.txnTable.Guarded(k.Guards) {
		return false
	}
	return k == nil || k.AbsentSince == 0 || p.lastDeleteBound(key) <= k.AbsentSince && k.AbsentSince <= p.applied
}

// transactionHost is the core as a txn.Host.
type transactionHost struct{ c *Core }

func (h transactionHost) Now() txn.Time       { return txn.Time(h.c.now) }
func (h transactionHost) Millis() uint64      { return h.c.nowMillis() }
func (h transactionHost) Send(m *txn.Message) { h.c.router.send(m) }

func (h transactionHost) TickAt(at txn.Time) { h.c.requestTickAt(Time(at)) }

// partitionLog is an open primary as a txn.Log.
type partitionLog struct {
	c *Core
	p *partition
}

func (l *partitionLog) Serving() bool         { return !l.p.isClosedForHandover() }
func (l *partitionLog) Short() bool           { return l.p.config.Short(l.c.cfg.MinInSync) }
func (l *partitionLog) Applied() uint64       { return l.p.applied }
func (l *partitionLog) Append(e *entry.Entry) { l.c.appendAsPrimary(l.p, e, nil, 0) }

func (l *partitionLog) Refusal(s *txn.Share) txn.Result {
	if full := l.nodeWithFullDisk(s); full != "" {
		return txn.Result{Outcome: txn.DiskFull, Reason: fmt.Sprintf(
			"the disk of node %s is nearly full: nothing more is stored until there is space; deleting works", full)}
	}
	a, refused := l.c.writeRefusal(l.p)
	switch {
	case !refused:
		return txn.Result{}
	case a.Verdict == Busy:
		return txn.Result{Outcome: txn.Busy, Reason: fmt.Sprintf("partition %d: %s", l.p.id, a.Reason)}
	}
	return txn.Result{Outcome: txn.Unavailable, Reason: fmt.Sprintf("partition %d: %s", l.p.id, a.Reason)}
}

// nodeWithFullDisk returns the node whose full disk does not take the writes of s, or "".
func (l *partitionLog) nodeWithFullDisk(s *txn.Share) ring.NodeID {
	if disk, ok := l.c.disk.(interface {
		Refuses(p ring.PartitionID, writes []entry.Entry) ring.NodeID
	}); ok {
		return disk.Refuses(l.p.id, s.Writes)
	}
	if s.Stores() && l.c.disk.Full() {
		return l.c.cfg.Self.Node
	}
	return ""
}

// Load implements txn.Loader.
func (l *partitionLog) Load(s *txn.Share) txn.Stored {
	n := l.c.newReadSet(l.p)
	n.addProposal(&Propose{Entry: &entry.Entry{Op: entry.OpTransaction, Parts: s.Writes}, Checks: s.Checks})
	return n
}

func (l *partitionLog) Judge(s *txn.Share) txn.Result {
	j, err := l.c.evaluateChecks(l.p, s.Checks, nil, s.Reads(), MaxReadBytes)
	switch {
	case err != nil:
		return refusalOf(err)
	case !j.conditionsHold:
		return txn.Result{Outcome: txn.ConditionFailed, States: j.states, Seq: j.pendingSeq}
	}
	return txn.Result{States: j.states, Seq: j.pendingSeq}
}

func (l *partitionLog) Writes(s *txn.Share) ([]entry.Entry, error) {
	ev := Propose{Entry: &entry.Entry{Op: entry.OpTransaction, Parts: slices.Clone(s.Writes)}, TTLs: s.TTLs}
	err := l.c.expireReplaced(l.p, &ev)
	l.c.setExpiries(&ev)
	return ev.Entry.Parts, err
}

// leasedSendTimeout is how long a message waits for the proof that this node is the primary. Its receiver asks again.
const leasedSendTimeout = time.Second

// SendLeased lets m wait as the token of an answer. Core.answer sends it.
func (l *partitionLog) SendLeased(m *txn.Message, after uint64) {
	l.answerUnderLease(after, l.c.now.add(leasedSendTimeout), Answer{Token: m, Verdict: OK})
}

func (l *partitionLog) answerUnderLease(after uint64, deadline Time, a Answer) {
	if after <= l.p.applied {
		after = 0
	}
	l.c.answerWithoutLogging(l.p, after, deadline, a)
}

// lockedRetryAfter is the suggested delay before the retry of a request that a lock or another partition has held up.
const lockedRetryAfter = 50 * time.Millisecond

func (l *partitionLog) Answer(token any, deadline txn.Time, r txn.Result) {
	a := Answer{Token: token, Reason: r.Reason, States: r.States}
	switch r.Outcome {
	case txn.OK:
		a.Verdict = OK
		if r.States == nil {
			a.Version = r.Seq
		}
	case txn.ConditionFailed:
		a.Verdict = PreconditionFailed
	case txn.Busy:
		a.Verdict = Busy
	case txn.Unavailable, txn.Conflict:
		a.Verdict, a.RetryAfter = Unavailable, lockedRetryAfter
	case txn.DiskFull:
		a.Verdict = DiskFull
	case txn.TooLarge:
		a.Verdict, a.Err = Failed, ErrReadTooLarge
	case txn.NotPrimary:
		a.Verdict = NotPrimary
	case txn.Unknown:
		a.Verdict = OutcomeUnknown
	}
	if r.States != nil {
		l.answerUnderLease(r.Seq, Time(deadline), a)
	} else {
		l.c.answerWithCommitted(l.p, a)
	}
}
