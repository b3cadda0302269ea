package replica

import (
	"sort"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/txn"
)

// Exactly-once execution (rule 18). Every replica remembers the request IDs of a partition's newest entries, so that
// any new primary recognizes a retry. If it finds the request, it returns the first answer again. If not, it logs the
// request only if it would have found an earlier attempt. That is certain if the commit point that the client knew
// before its first attempt is not below requestIDs.from. An earlier attempt would stand in the log after that commit
// point, and every request after from is remembered.
//
// The primary looks up first attempts only while the partition has an index, which the first retry creates. So without
// retries, an entry costs one append to a queue and no lookup.

// requestIDs holds the requests of a partition's newest entries.
//
// Invariant: from ≤ committed, or nothing was logged here since a snapshot.
type requestIDs struct {
	recent  fifo[requestMark]
	from    uint64                     // every request logged after this entry is in recent
	index   map[entry.RequestID]uint64 // seqs; nil until a retry arrives
	indexed uint64                     // entries up to here are in index
	usedAt  Time                       // last use of index
}

// requestMark is the request of one entry, with the data for its answer.
type requestMark struct {
	id      entry.RequestID
	seq     uint64
	at      Time // when this replica learned of it, so that other clocks do not affect its age
	number  int64
	existed bool
}

// remember stores the request of e, the newest entry, and forgets old ones.
func (c *Core) remember(p *partition, e *entry.Entry) {
	if e.Request.IsZero() {
		return
	}
	p.requests.recent.push(requestMark{id: e.Request, seq: e.Seq, at: c.now, number: e.Number(), existed: e.Existed})
	c.requestCount++
	for c.requestCount > c.cfg.MaxRequests && c.forgetOldest(p) {
	}
	c.forgetOld(p)
}

// forgetOld forgets requests that are older than Config.RequestsFor.
func (c *Core) forgetOld(p *partition) {
	for {
		oldest, ok := p.requests.recent.peek()
		if !ok || c.now-oldest.at <= Time(c.cfg.RequestsFor) || !c.forgetOldest(p) {
			return
		}
	}
}

// forgetOldest forgets p's oldest request. It returns false if there is none, or if its entry is not applied and could
// still be truncated.
func (c *Core) forgetOldest(p *partition) bool {
	r := &p.requests
	oldest, ok := r.recent.peek()
	if !ok || oldest.seq > p.applied {
		return false
	}
	r.recent.pop()
	c.requestCount--
	r.from = max(r.from, oldest.seq)
	r.unindex(&oldest)
	return true
}

func (r *requestIDs) unindex(m *requestMark) {
	if m.seq <= r.indexed && r.index[m.id] == m.seq {
		delete(r.index, m.id)
	}
}

// forgetAbove forgets the requests of the entries above seq, which were truncated.
func (c *Core) forgetAbove(p *partition, seq uint64) {
	r := &p.requests
	n := r.recent.len()
	for ; n > 0 && r.recent.at(n-1).seq > seq; n-- {
		r.unindex(r.recent.at(n - 1))
		c.requestCount--
	}
	r.recent.cut(n)
	r.indexed = min(r.indexed, seq)
}

// find looks up a remembered request. It first brings the index up to date.
func (r *requestIDs) find(now Time, id entry.RequestID) (requestMark, bool) {
	if r.index == nil {
		r.index = make(map[entry.RequestID]uint64, r.recent.len())
		r.indexed = 0
	}
	r.usedAt = now
	n := r.recent.len()
	for i := r.after(r.indexed); i < n; i++ {
		m := r.recent.at(i)
		r.index[m.id], r.indexed = m.seq, m.seq
	}
	seq, ok := r.index[id]
	if !ok {
		return requestMark{}, false
	}
	return *r.recent.at(r.after(seq - 1)), true
}

// after returns the index in recent of the first mark above seq.
func (r *requestIDs) after(seq uint64) int {
	return sort.Search(r.recent.len(), func(i int) bool { return r.recent.at(i).seq > seq })
}

// once prevents a second execution of a request. It returns true if ev is answered or waits for its answer. Otherwise,
// the caller must treat ev as new.
func (c *Core) once(p *partition, ev *Propose) bool {
	id, attempt := ev.Entry.Request, ev.Entry.Attempt
	if id.IsZero() || attempt == 0 {
		return false
	}
	if a, refused := c.attempted(id, attempt); refused {
		a.Token = ev.Token
		c.answerFor(p, a)
		return true
	}
	if len(ev.Others) > 0 && p.table.TakeOver(id, attempt, ev.Token, txn.Time(ev.Deadline)) {
		return true
	}
	r := &p.requests
	if attempt > 1 || r.index != nil {
		if m, ok := r.find(c.now, id); ok {
			c.answerAgain(p, ev, &m)
			return true
		}
	}
	switch {
	case ev.KnownCommitted >= r.from:
		return false
	case attempt > 1:
		c.answerFor(p, Answer{
			Token: ev.Token, Verdict: OutcomeUnknown, Forgotten: true,
			Reason: "an earlier attempt may be in a part of the log that is no longer remembered",
		})
	default:
		// Its retries could not be distinguished from new requests. The client has to start again, with a current commit point.
		c.answerFor(p, Answer{
			Token: ev.Token, Verdict: RequestTooOld, Reason: "the sender's commit point is older than what is remembered",
		})
	}
	return true
}

// answerAgain answers a request that is in the log. An applied entry is committed permanently, so the answer needs no
// lease. If the entry is not applied yet, the newer attempt takes the place of the older one, for which the client no
// longer waits.
func (c *Core) answerAgain(p *partition, ev *Propose, m *requestMark) {
	if m.seq <= p.applied {
		c.answerFor(p, Answer{Token: ev.Token, Verdict: OK, Version: m.seq, Existed: m.existed, Number: m.number})
		return
	}
	t := p.tail.at(int(m.seq - p.tailBase - 1))
	if t.token != nil {
		c.answerFor(p, superseded(t.token))
	}
	t.token, t.deadline = ev.Token, ev.Deadline
	c.activate(p)
}

func superseded(token Token) Answer {
	return Answer{Token: token, Verdict: OutcomeUnknown, Reason: "a later attempt of the same request has come"}
}

// attemptMark is the highest attempt of a request that this node has seen.
type attemptMark struct {
	attempt uint32
	at      Time
}

type attemptSeen struct {
	id entry.RequestID
	at Time
}

// attemptsKept is how long a retry is remembered, whether it was logged or not. Requests live for 60 s at most. An
// attempt from before a change of the epoch is refused because of its epoch.
const attemptsKept = 90 * Time(1e9)

// attempted refuses an attempt if this node has seen it or a later one. The client waits only for the latest attempt.
func (c *Core) attempted(id entry.RequestID, attempt uint32) (Answer, bool) {
	if attempt == 1 && len(c.attempts) == 0 {
		return Answer{}, false
	}
	seen, again := c.attempts[id]
	switch {
	case again && attempt <= seen.attempt:
		return superseded(nil), true
	case attempt == 1:
		return Answer{}, false
	case again: // it keeps its place in attemptOrder
		c.attempts[id] = attemptMark{attempt, c.now}
		return Answer{}, false
	}
	c.forgetAttempts()
	if c.attemptOrder.len() >= c.cfg.MaxAttempts {
		return Answer{Verdict: Busy, Reason: "too many requests are being repeated"}, true
	}
	c.attempts[id] = attemptMark{attempt, c.now}
	c.attemptOrder.push(attemptSeen{id, c.now})
	return Answer{}, false
}

func (c *Core) forgetAttempts() {
	for {
		oldest, ok := c.attemptOrder.peek()
		if !ok || c.now-oldest.at < attemptsKept {
			return
		}
		c.attemptOrder.pop()
		if newest := c.attempts[oldest.id].at; newest != oldest.at {
			c.attemptOrder.push(attemptSeen{oldest.id, newest}) // retried since
			continue
		}
		delete(c.attempts, oldest.id)
	}
}

const (
	requestSweep = 64             // partitions checked per tick
	indexKept    = 60 * Time(1e9) // after the last use of the index
)

// sweepRequests releases memory that partitions no longer need for their requests. Each tick, it checks a few
// partitions.
func (c *Core) sweepRequests() {
	c.forgetAttempts()
	c.attemptOrder.release()
	for range min(requestSweep, len(c.all)) {
		c.swept = (c.swept + 1) % len(c.all)
		p := c.all[c.swept]
		r := &p.requests
		if r.recent.len() > 0 {
			c.forgetOld(p)
		}
		r.recent.release()
		if r.index != nil && c.now-r.usedAt > indexKept {
			r.index = nil
		}
	}
}
