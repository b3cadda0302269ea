package replica

import (
	"bytes"

	"github.com/kringdb/kring/node/internal/entry"
)

// An idempotency key connects requests with different request IDs. When the entry of the first logged request is
// applied, its answer is stored in the state. For AnswersKeptMillis, every other request with the same key gets this
// answer. Refusals (a failed condition, not a number) have changed nothing, so the next request is evaluated from
// scratch. idempotency_refusal.go has the exception for batches.

// replayIdempotent answers a request whose idempotency key was used before. done means that the request is answered, or will be.
func (c *Core) replayIdempotent(p *partition, ev *Propose) (done bool, err error) {
	i := ev.Entry.Idempotency
	if i == nil {
		return false, nil
	}
	if p.txnTable.InProgress(i.Key) {
		c.answerWithCommitted(p, Answer{Token: ev.Token, Verdict: Conflict, Reason: "the first request with this idempotency key is under way"})
		return true, nil
	}
	if seq, ok := p.seqByIdempotencyKey[string(i.Key)]; ok && seq > p.tailBase {
		if first := p.tail.at(int(seq - p.tailBase - 1)).entry; first.Op == entry.OpNoop {
			return c.replayRefusal(p, ev, seq, first.Idempotency.Hash), nil
		} else if bytes.Equal(first.Idempotency.Hash, i.Hash) {
			c.answerWithCommitted(p, Answer{Token: ev.Token, Verdict: Conflict, Reason: "the first request with this idempotency key is under way"})
		} else {
			c.answerWithoutLogging(p, seq, ev.Deadline, Answer{Token: ev.Token, Verdict: IdempotencyMismatch})
		}
		return true, nil
	}
	kept, err := p.storedAnswer(ev)
	if err != nil || kept == nil || kept.Millis+entry.AnswersKeptMillis <= c.nowMillis() {
		return false, err
	}
	a := Answer{Token: ev.Token, Verdict: IdempotencyMismatch}
	if bytes.Equal(kept.Hash, i.Hash) {
		a = Answer{
			Token: ev.Token, Verdict: OK, Version: kept.Version, Existed: kept.Existed, Number: kept.Number, Replayed: true,
			Kept: kept.Answer,
		}
	} else if isRefusal(kept.Hash) {
		return c.replayRefusal(p, ev, 0, kept.Hash), nil
	}
	c.answerWithoutLogging(p, 0, ev.Deadline, a)
	return true, nil
}

// storedAnswer returns the stored answer for the idempotency key of ev; nil if there is none.
func (p *partition) storedAnswer(ev *Propose) (*Kept, error) {
	if ev.Ahead.isCurrent(p) {
		return ev.Ahead.Kept, nil
	}
	k, err := p.loadedPin(pinKey{string(ev.Entry.Idempotency.Key), true}, detailFull)
	if err != nil {
		return nil, err
	}
	return k.storedAnswer, nil
}

// trackIdempotencyKey records that an idempotent request is in the tail.
func (p *partition) trackIdempotencyKey(e *entry.Entry) {
	if e.Idempotency == nil {
		return
	}
	if p.seqByIdempotencyKey == nil {
		p.seqByIdempotencyKey = make(map[string]uint64)
	}
	p.seqByIdempotencyKey[string(e.Idempotency.Key)] = e.Seq
}

// untrackIdempotencyKey removes this record when the entry leaves the tail.
func (p *partition) untrackIdempotencyKey(e *entry.Entry) {
	if e.Idempotency != nil && p.seqByIdempotencyKey[string(e.Idempotency.Key)] == e.Seq {
		delete(p.seqByIdempotencyKey, string(e.Idempotency.Key))
	}
}
