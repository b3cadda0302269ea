package replica

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/counter"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// propose processes a mutation: it checks, evaluates and logs it.
func (c *Core) propose(ev *Propose) {
	p := c.partitions[ev.Partition]
	switch {
	case c.deferOrRefuse(p, ev):
	case p.txnTable.Idle() && ev.isPrefetched(p, c.mayHoldExpired(p)):
		c.evaluateProposal(p, ev)
	default:
		p.txnLog.queueProposal(ev)
	}
}

// isPrefetched reports whether evaluateProposal needs no other stored state than those in ev.Ahead.
func (ev *Propose) isPrefetched(p *partition, mayHoldExpired bool) bool {
	usable := ev.Ahead.isCurrent(p)
	switch {
	case mayHoldExpired && (!usable || ev.Ahead.Replaced == nil) && len(ev.Replaces()) > 0:
		return false
	case !usable:
		return !ev.Judged() && ev.Entry.Idempotency == nil
	}
	return len(ev.Checks) == 0 || ev.Ahead.States != nil
}

// deferOrRefuse defers or refuses a proposal that this node cannot take now, and reports whether it has.
func (c *Core) deferOrRefuse(p *partition, ev *Propose) bool {
	refusal, refused := c.routingRefusal(p, ev.Epoch)
	switch {
	case !refused:
	case c.tryDefer(p, deferredRequest{propose: ev, epoch: ev.Epoch}, ev.Deadline):
		ev.Parked = true
	default:
		refusal.Token = ev.Token
		c.answer(refusal)
	}
	return refused
}

// evaluateProposal answers or logs a proposal whose keys are free. It may see each proposal only once, because
// deduplicate refuses an attempt that it has seen.
func (c *Core) evaluateProposal(p *partition, ev *Propose) {
	if ev.Reservation != 0 {
		defer p.txnLog.updateReservation(ev)
	}
	if c.deduplicate(p, ev) {
		return
	}
	if refusal, ok := c.proposalRefusal(p, ev); ok {
		refusal.Token = ev.Token
		c.answerWithCommitted(p, refusal)
		return
	}
	done, err := c.replayIdempotent(p, ev)
	if !done && err == nil && ev.Refusal != nil {
		c.answerWithoutLogging(p, 0, ev.Deadline, Answer{Token: ev.Token, Verdict: Failed, Err: ev.Refusal})
		return
	}
	if !done && err == nil && len(ev.Others) > 0 {
		p.txnLog.beginTransaction(ev)
		return
	}
	if !done && err == nil && ev.Judged() {
		done, err = c.evaluateCondition(p, ev)
	}
	if !done && err == nil {
		err = c.expireReplaced(p, ev)
	}
	if err != nil {
		c.answerWithCommitted(p, Answer{Token: ev.Token, Verdict: Failed, Err: err})
		return
	}
	if done {
		return
	}
	c.setExpiries(ev)
	c.appendAsPrimary(p, ev.Entry, ev.Token, ev.Deadline)
	p.txnTable.EndGuards(ev.Checks)
}

// setExpiries turns the TTLs of a proposal into times in its entry.
func (c *Core) setExpiries(ev *Propose) {
	if ev.TTLMillis != 0 {
		ev.Entry.Attributes.ExpiresMillis = expiryAfter(c.nowMillis(), ev.TTLMillis)
	}
	for i, ttl := range ev.TTLs {
		if ttl != 0 {
			ev.Entry.Parts[i].Attributes.ExpiresMillis = expiryAfter(c.nowMillis(), ttl)
		}
	}
}

// routingRefusal returns a refusal unless this node is the partition's open primary in the request's epoch. It applies to
// reads and writes alike (rules 4 and 24).
func (c *Core) routingRefusal(p *partition, epoch ring.Epoch) (Answer, bool) {
	switch {
	case p == nil:
		return Answer{Verdict: NotPrimary}, true
	case p.config.Epoch > epoch:
		newer := p.config
		return Answer{Verdict: NotPrimary, Configuration: &newer}, true
	case p.config.Epoch < epoch || !p.isPrimary() && !p.restarted || p.config.Primary != c.cfg.Self:
		return Answer{Verdict: NotPrimary}, true
	case p.role != rolePrimary:
		return Answer{
			Verdict: Unavailable, Reason: "the partition's primary has just started and is not open yet",
			RetryAfter: min(time.Duration(max(p.leaseGrantedUntil-c.now, 0)), blockedRetryAfter),
		}, true
	case p.isClosedForHandover():
		return Answer{Verdict: Unavailable, Reason: "the partition is being handed over"}, true
	}
	return Answer{}, false
}

// proposalRefusal returns a refusal if a mutation cannot even be evaluated now.
func (c *Core) proposalRefusal(p *partition, ev *Propose) (Answer, bool) {
	if c.now >= ev.Deadline {
		return Answer{Verdict: TooLate}, true
	}
	if !ev.After.IsZero() && !p.requests.isRecent(ev.After) { // rule 40
		return Answer{Verdict: Conflict, Reason: "the preceding write is not in the log"}, true
	}
	if !ev.mayWrite() {
		return c.appendRefusal(p)
	}
	if q, delay := p.congestedPeer(ev, c.now); q != nil {
		reason := fmt.Sprintf("the network link to node %s is full: send fewer large values, or allow more time", q.replica.Node)
		return Answer{Verdict: Busy, Reason: reason, RetryAfter: time.Duration(delay / 2)}, true
	}
	return c.writeRefusal(p)
}

// writeRefusal returns a refusal if no write of a client can be logged now.
func (c *Core) writeRefusal(p *partition) (Answer, bool) {
	if p.config.Short(c.cfg.MinInSync) {
		// Rule 30. Expiries are still logged: no client waits for them, and a copy that lacks one repeats it.
		reason := fmt.Sprintf("a write needs %d in-sync copies, and the partition has %d: more are being made", c.cfg.MinInSync, len(p.config.InSync))
		return Answer{Verdict: Unavailable, Reason: reason, RetryAfter: blockedRetryAfter}, true
	}
	return c.appendRefusal(p)
}

// appendRefusal returns a refusal if nothing can be logged now.
func (c *Core) appendRefusal(p *partition) (Answer, bool) {
	switch {
	case p.lastSeq-p.applied >= uint64(c.cfg.MaxTail):
		return Answer{Verdict: Busy, Reason: "too many writes of this partition are waiting"}, true
	case c.tailBytes >= c.cfg.MaxTailBytes:
		return Answer{Verdict: Busy, Reason: "too many bytes of writes are waiting for replicas"}, true
	}
	if p.blockedReason != "" && c.stillBlocked(p) {
		return Answer{Verdict: Unavailable, Reason: p.blockedReason, RetryAfter: blockedRetryAfter}, true
	}
	return Answer{}, false
}

// blockedRetryAfter is the suggested delay before a retry while a partition waits for the removal of a member, or for
// longer.
const blockedRetryAfter = 250 * time.Millisecond

// stillBlocked checks again what the last tick has found.
func (c *Core) stillBlocked(p *partition) bool {
	p.blockedReason = c.blockedReason(p)
	return p.blockedReason != ""
}

// evaluateCondition evaluates a condition against the newest state, including the log's tail, and sets what the answer needs. done
// means that nothing is to be logged, and that the request is answered or waits for its answer.
func (c *Core) evaluateCondition(p *partition, ev *Propose) (done bool, err error) {
	if ev.Entry.Op == entry.OpTransaction {
		return c.evaluateTransaction(p, ev)
	}
	var read *State
	if ev.Ahead.isCurrent(p) {
		read = &ev.Ahead.State
	}
	s, pending, err := c.latestStateAfterExpiry(p, ev.Entry.Key, read, ev.NeedsValue())
	if err != nil {
		return false, err
	}
	ev.Entry.Existed = s.Exists
	refused := Answer{Token: ev.Token, Version: s.Version, Existed: s.Exists}
	switch {
	case ev.Touch && !s.Exists:
		refused.Verdict = NotFound
	case !p.conditionHolds(ev.Entry.Key, ev.Condition, &s):
		refused.Verdict = PreconditionFailed
	case ev.Entry.Op == entry.OpDelete && !s.Exists && ev.Entry.Idempotency == nil:
		refused.Verdict = OK
	case ev.Increment && !ev.resolveIncrement(&s):
		refused.Verdict = NotANumber
	case ev.Touch && !ev.resolveTouch(&s):
		refused.Verdict, refused.Reason = Invalid, noRoomForExpiry
	default:
		return false, nil
	}
	if ev.KeepRefusal {
		c.logRefusal(p, ev, refused)
		return true, nil
	}
	c.answerWithoutLogging(p, pending, ev.Deadline, refused)
	return true, nil
}

const noRoomForExpiry = "the key's attributes leave no room for an expiry: store it again with fewer"

// latestState returns a key's state after every entry of the log. read is the applied state, or nil if the key is pinned.
// pending is the entry that led to the returned state, or 0 if that is applied.
func (p *partition) latestState(key []byte, read *State, withValue bool) (s State, pending uint64, err error) {
	if e := p.findInTail(key); e != nil {
		return stateAfter(e), e.Seq, nil
	}
	if read != nil {
		return *read, 0, nil
	}
	k, err := p.loadedPin(pinKey{key: string(key)}, detailOf(withValue))
	if err != nil {
		return State{}, 0, err
	}
	return k.state, 0, nil
}

// resolveIncrement turns ev into a put of the sum of s's number and Delta, so that the log holds the result. It returns false
// if s holds no number or the sum exceeds an int64. An existing key keeps its attributes, including its expiry.
func (ev *Propose) resolveIncrement(s *State) bool {
	sum, ok := counter.Increment(s.Value, s.Exists, ev.Delta)
	if !ok {
		return false
	}
	if s.Exists {
		ev.Entry.Attributes, ev.TTLMillis = s.Attributes, 0
	}
	ev.Entry.Value, ev.Entry.IsNumber = strconv.AppendInt(nil, sum, 10), true
	return true
}

// resolveTouch turns ev into an ordinary put of s's value, so that readers of the log need no earlier state. It returns false if
// the attributes or the entry would become too large.
func (ev *Propose) resolveTouch(s *State) bool {
	e := ev.Entry
	expires := cmp.Or(ev.TTLMillis, e.Attributes.ExpiresMillis) // setExpiries replaces a duration with a time
	e.Value, e.Attributes = s.Value, s.Attributes
	e.Attributes.ExpiresMillis = expires
	return e.Attributes.EncodedBytes() <= entry.MaxAttributeBytes && e.EncodedBytes() <= entry.MaxEncodedBytes
}

// answerWithoutLogging answers a request that logs nothing. Answers show only committed state (rule 17). So the answer
// waits until pending, the entry on which it depends, is committed and applied. Like a read, it also needs the lease or
// a barrier.
func (c *Core) answerWithoutLogging(p *partition, pending uint64, deadline Time, a Answer) {
	if pending == 0 && c.hasValidLease(p) {
		c.answerWithCommitted(p, a)
		return
	}
	c.answerAfterBarrier(p, pending, deadline, a)
}

// expiryAfter adds a time to live. If the sum overflows, the result is the highest possible time.
func expiryAfter(millis, ttl uint64) uint64 {
	if ttl > math.MaxUint64-millis {
		return math.MaxUint64
	}
	return millis + ttl
}

// appendAsPrimary adds e to the end of the log. The entry goes to this disk and to all members at the same time. Hybrid time
// only orders entries. An earlier entry may come from a node whose clock was hours ahead, and no later entry may be
// below it.
func (c *Core) appendAsPrimary(p *partition, e *entry.Entry, token Token, deadline Time) {
	p.hybridTime = max(p.hybridTime+1, c.nowMillis()<<16)
	e.Place(p.lastSeq+1, p.config.Epoch, p.hybridTime)
	c.appendToLog(p, tailEntry{entry: e, bytes: entry.Encode(make([]byte, 0, e.EncodedBytes()), e), token: token, deadline: deadline, loggedAt: c.now})
	if p.recentDeletes != nil {
		p.recentDeletes.Note(e)
	}
	if p.txnTable != nil {
		p.txnTable.Logged(e)
	}
	for i := range p.members {
		m := &p.members[i]
		if !m.inFlight {
			c.scheduleSend(p, m)
		}
		m.peer.delays.recordLogged(c.now, p, m)
	}
	c.activate(p)
}

func (c *Core) appendToLog(p *partition, t tailEntry) {
	e := t.entry
	if e.Seq != p.lastSeq+1 {
		panic(fmt.Sprintf("replica: partition %d: entry %d after %d", p.id, e.Seq, p.lastSeq))
	}
	if n := len(p.epochStarts); n == 0 || p.epochStarts[n-1].Epoch != e.Epoch {
		if n >= maxEpochRuns && p.epochStarts[1].First <= p.applied {
			p.epochStarts = append(p.epochStarts[:0], p.epochStarts[1:]...)
		}
		p.epochStarts = append(p.epochStarts, entry.EpochStart{Epoch: e.Epoch, First: e.Seq})
	}
	p.tail.push(t)
	c.tailBytes += len(t.bytes)
	p.lastSeq = e.Seq
	p.hybridTime = max(p.hybridTime, e.HybridTime)
	c.requestIDs.remember(c.now, p, e)
	p.trackIdempotencyKey(e)
	p.recordTailExpiry(e)
	if p.nearReads != nil {
		p.nearReads.trackLocks(e)
	}
	c.emitRecord(p, entry.Record{Kind: entry.RecordEntry, Seq: e.Seq, Epoch: e.Epoch, Payload: t.bytes})
}
