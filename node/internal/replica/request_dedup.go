package replica

import "github.com/kringdb/kring/node/internal/txn"

// This file answers retries. request_ids.go explains what a replica remembers for that.

// deduplicate prevents a second execution of a request. It returns true if ev is answered or waits for its answer. Otherwise,
// the caller must treat ev as new.
func (c *Core) deduplicate(p *partition, ev *Propose) bool {
	id, attempt := ev.Entry.Request, ev.Entry.Attempt
	if id.IsZero() || attempt == 0 {
		return false
	}
	if a, refused := c.requestIDs.attempts.recordAttempt(c.now, id, attempt); refused {
		a.Token = ev.Token
		c.answerWithCommitted(p, a)
		return true
	}
	if len(ev.Others) > 0 && p.txnTable.TakeOver(id, attempt, ev.Token, txn.Time(ev.Deadline)) {
		return true
	}
	r := &p.requests
	if attempt > 1 || r.index != nil {
		if m, ok := r.find(c.now, id); ok {
			c.answerDuplicate(p, ev, &m)
			return true
		}
	}
	switch {
	case ev.KnownCommitted >= r.coversAfterSeq:
		return false
	case attempt > 1:
		c.answerWithCommitted(p, Answer{
			Token: ev.Token, Verdict: OutcomeUnknown, Forgotten: true,
			Reason: "an earlier attempt may be in a part of the log that is no longer remembered",
		})
	default:
		// Its retries could not be distinguished from new requests. The client has to start again, with a current commit point.
		c.answerWithCommitted(p, Answer{
			Token: ev.Token, Verdict: RequestTooOld, Reason: "the sender's commit point is older than what is remembered",
		})
	}
	return true
}

// answerDuplicate answers a request that is in the log. An applied entry is committed permanently, so the answer needs no
// lease. If the entry is not applied yet, the newer attempt takes the place of the older one, for which the client no
// longer waits.
func (c *Core) answerDuplicate(p *partition, ev *Propose, m *loggedRequest) {
	if m.seq <= p.applied {
		c.answerWithCommitted(p, Answer{Token: ev.Token, Verdict: OK, Version: m.seq, Existed: m.existed, Number: m.incrementResult})
		return
	}
	t := p.tail.at(int(m.seq - p.tailBase - 1))
	if t.token != nil {
		c.answerWithCommitted(p, supersededAnswer(t.token))
	}
	t.token, t.deadline = ev.Token, ev.Deadline
	c.activate(p)
}

func supersededAnswer(token Token) Answer {
	return Answer{Token: token, Verdict: OutcomeUnknown, Reason: "a later attempt of the same request has come"}
}
