package client

import (
	"context"
	"errors"

	"github.com/kringdb/kring/proto/kverr"
)

// verdict says what to do after a failed attempt.
type verdict uint8

const (
	giveUp  verdict = iota // return the error to the caller
	unknown                // report an unknown outcome: no further attempt can tell whether the mutation was applied
	again                  // retry after a pause
	reroute                // retry as soon as the new primary is known
	renew                  // retry under a new request ID
)

// judgeRetry returns the verdict by the rules below, and records whether the request is in doubt.
//
// A mutation is in doubt from the first attempt that may have been logged without a clear answer. Either the answer was
// lost: the stream broke, or the client withdrew the attempt because the partition map named another primary. Or the
// answer was OUTCOME_UNKNOWN, INTERNAL or CORRUPT. Before that, nothing has been logged, and a refusal can be final.
//
// Only two things settle a request in doubt: an answer from a node that knows the request IDs in its log, or the
// caller's deadline. All attempts have the same request ID and rising numbers. Only the answer to the latest attempt
// counts. The stream forgets an attempt before the next one is sent, and nodes refuse lower numbers than they have
// seen.
//
//	result of the attempt                   read, or not in doubt           in doubt
//	-----------------------------------------------------------------------------------------------
//	NOT_PRIMARY, STALE_EPOCH                retry at the new primary        the same
//	BUSY, UNAVAILABLE, NOT_LEADER,
//	UPGRADE_FIRST                           retry                           retry
//	OUTCOME_UNKNOWN, or no answer           retry                           retry
//	INTERNAL, CORRUPT                       final; mutations: retry         retry
//	REQUEST_TOO_OLD, or forgotten           final; mutations: retry         unknown outcome
//	                                        under a new ID, up to 3 times
//	PRECONDITION_FAILED, NOT_A_NUMBER,
//	NOT_FOUND, IDEMPOTENCY_MISMATCH         final                           final: the ID is not in the log
//	any other refusal                       final                           retry: says nothing of earlier attempts
//	the deadline has passed                 final; mutations that were      unknown outcome
//	                                        sent: unknown outcome
//
// "Final" means that the caller gets the error. A node sends REQUEST_TOO_OLD for a first attempt, and OUTCOME_UNKNOWN
// marked as forgotten for a repeat. Both mean that this attempt was not logged. The node's log does not reach back to
// the commit point that the client knew before the first attempt.
//
// Retries end at the caller's deadline. Then a request in doubt fails with OUTCOME_UNKNOWN, and any other with its last
// refusal.
func (q *call) judgeRetry(o *outcome) verdict {
	code := o.err.Code
	if o.forgotten {
		code = kverr.RequestTooOld
	}
	if q.mutation && (o.sent || leavesDoubt(code)) {
		q.doubt = true
	}
	switch {
	case code == kverr.Deadline || code == kverr.Canceled:
		return q.settled(giveUp)
	case o.full:
		// The client has no room for another request to this node. Only a request in doubt waits for room.
		if q.doubt {
			return again
		}
		return giveUp
	case code == kverr.NotPrimary || code == kverr.StaleEpoch:
		return reroute
	case o.sent, code == kverr.Busy, code == kverr.Unavailable, code == kverr.NotLeader, code == kverr.OutcomeUnknown:
		return again
	case code == kverr.UpgradeFirst:
		return again // the client has checked the level, so the node learns of it in a moment
	case code == kverr.RequestTooOld && q.mutation:
		if q.renewed < maxRenewals {
			return q.settled(renew)
		}
		return q.settled(giveUp)
	case settles(code):
		return giveUp
	case q.doubt:
		return again
	}
	return giveUp
}

// maxRenewals bounds how often a mutation gets a new request ID.
const maxRenewals = 3

// settled returns v, or unknown if the request is in doubt.
func (q *call) settled(v verdict) verdict {
	if q.doubt {
		return unknown
	}
	return v
}

// leavesDoubt reports whether a mutation answered with code may have been logged.
func leavesDoubt(code kverr.Code) bool { return kverr.OutcomeOf(code) == kverr.Unknown }

// settles reports whether code settles all attempts: nodes look for the request ID in their log before they return it.
func settles(code kverr.Code) bool {
	switch code {
	case kverr.PreconditionFailed, kverr.NotANumber, kverr.NotFound, kverr.IdempotencyMismatch:
		return true
	}
	return false
}

// unknownError returns the error for the caller of a mutation in doubt.
func (q *call) unknownError(last *kverr.Error) *kverr.Error {
	if leavesDoubt(last.Code) && last.Code != kverr.OutcomeUnknown {
		return last // it is more specific
	}
	e := kverr.Newf(kverr.OutcomeUnknown, "the request was sent to node %s and not answered: %s", q.node, last.Error())
	if q.attempt > 1 {
		e = kverr.Newf(kverr.OutcomeUnknown, "the request was sent %d times and its outcome is not known; the last time, to node %s: %s",
			q.attempt, q.node, last.Error())
	}
	return withContextEnd(e, last)
}

// withContextEnd makes e wrap the end of a context, if that caused last. It does not wrap last itself: an error that says
// "nothing was written" would contradict an unknown outcome.
func withContextEnd(e *kverr.Error, last error) *kverr.Error {
	for _, ended := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(last, ended) {
			return e.Because(ended)
		}
	}
	return e
}
