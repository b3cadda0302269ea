package replica

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
)

// A transaction within a partition is one entry of the log (entry.OpTransaction). So replication, truncation, retries and
// snapshots treat it like any other entry, and no failover can apply half of it. txn_host.go has the other transactions.

// MaxReadBytes is the largest sum of the values that a transaction reads.
const MaxReadBytes = txn.MaxReadBytes

// ErrReadTooLarge means that the values or the attributes together exceed their limit.
var ErrReadTooLarge = fmt.Errorf("the values together are too large for one transaction: at most %d bytes, and %d bytes of attributes",
	MaxReadBytes, txn.MaxReadAttributeBytes)

// evaluateTransaction evaluates the checks of a transaction. done is as for evaluateCondition.
func (c *Core) evaluateTransaction(p *partition, ev *Propose) (done bool, err error) {
	var read []State
	if ev.Ahead.isCurrent(p) {
		read = ev.Ahead.States
	}
	guards := ev.Guarded && ev.isGetTransaction() && ev.Reservation == 0
	j, err := c.evaluateChecks(p, ev.Checks, read, len(ev.Entry.Parts) == 0 && !guards, ev.readLimit())
	if err != nil {
		return false, err
	}
	if guards {
		p.guardAbsent(ev.Checks, j.states)
	}
	a := Answer{Token: ev.Token, Verdict: OK, States: j.states}
	switch {
	case !j.conditionsHold:
		a.Verdict = PreconditionFailed
	case len(ev.Entry.Parts) > 0:
		return false, nil
	}
	c.answerWithoutLogging(p, j.pendingSeq, ev.Deadline, a)
	return true, nil
}

// guardAbsent guards the keys of checks that are absent, and sets the guard in their states.
func (p *partition) guardAbsent(checks []Check, states []State) {
	var absent [][]byte
	for i := range states {
		if !states[i].Exists {
			absent = append(absent, checks[i].Key)
		}
	}
	guard := p.txnTable.Guard(absent)
	for i := range states {
		if !states[i].Exists {
			states[i].Guard = guard
		}
	}
}

type checkResult struct {
	states         []State
	conditionsHold bool
	pendingSeq     uint64 // the last entry on which the states depend; 0: all are applied
}

// evaluateChecks checks keys against the newest state, including the log's tail. Nothing is logged in between, except for
// expiries. So all states are of the same moment. read has the applied states, or is nil if they are pinned.
// maxBytes bounds the values. If absences is set, each absent key gets its State.Absence.
func (c *Core) evaluateChecks(p *partition, checks []Check, read []State, absences bool, maxBytes int) (checkResult, error) {
	j := checkResult{states: make([]State, len(checks)), conditionsHold: true}
	var size txn.ReadSize
	for i := range checks {
		check := &checks[i]
		s, pending, err := c.latestStateAfterExpiry(p, check.Key, stateAt(read, i), check.WithValue)
		if err != nil {
			return checkResult{}, err
		}
		if s.Exists {
			s.TTLMillis = c.remainingTTL(s.Attributes.ExpiresMillis)
		} else if absences {
			s.Absence = max(p.lastDeleteBound(check.Key), p.applied)
			if s.Absence > p.applied {
				pending = max(pending, s.Absence) // after a failover, another entry could have this seq
			}
		}
		if !check.WithValue {
			s.Value, s.Attributes = nil, entry.Attributes{}
		}
		maxBytes -= len(s.Value)
		if !size.Add(&s) || maxBytes < 0 {
			return checkResult{}, ErrReadTooLarge
		}
		s.Failed = !p.conditionHolds(check.Key, check.Condition, &s)
		j.states[i], j.conditionsHold, j.pendingSeq = s, j.conditionsHold && !s.Failed, max(j.pendingSeq, pending)
	}
	return j, nil
}
