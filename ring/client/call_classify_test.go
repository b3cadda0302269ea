package client

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

func failed(code kverr.Code) attemptOutcome { return attemptOutcome{err: kverr.New(code, "")} }

func lost(code kverr.Code) attemptOutcome {
	return attemptOutcome{err: kverr.New(code, ""), maybeDelivered: true}
}

var (
	forgottenOutcome = attemptOutcome{err: kverr.New(kverr.OutcomeUnknown, ""), requestTooOld: true}
	fullOutcome      = attemptOutcome{err: kverr.New(kverr.Busy, ""), queueFull: true}
)

// TestClassifyRetry checks the action after each failure of a read, a mutation, and a mutation in
// doubt.
func TestClassifyRetry(t *testing.T) {
	for _, row := range []struct {
		o                       attemptOutcome
		read, mutation, inDoubt retryAction
		doubt                   bool // the mutation is in doubt from then on
	}{
		{failed(kverr.NotPrimary), actionReroute, actionReroute, actionReroute, false},
		{failed(kverr.StaleEpoch), actionReroute, actionReroute, actionReroute, false},
		{failed(kverr.Busy), actionRetry, actionRetry, actionRetry, false},
		{failed(kverr.Unavailable), actionRetry, actionRetry, actionRetry, false},
		{failed(kverr.NotLeader), actionRetry, actionRetry, actionRetry, false},
		{failed(kverr.OutcomeUnknown), actionRetry, actionRetry, actionRetry, true},
		{forgottenOutcome, actionFail, actionRenewID, actionReportUnknown, false},
		{lost(kverr.Unavailable), actionRetry, actionRetry, actionRetry, true},
		{failed(kverr.Internal), actionFail, actionRetry, actionRetry, true},
		{failed(kverr.Corrupt), actionFail, actionRetry, actionRetry, true},
		{failed(kverr.RequestTooOld), actionFail, actionRenewID, actionReportUnknown, false},
		{failed(kverr.PreconditionFailed), actionFail, actionFail, actionFail, false},
		{failed(kverr.NotANumber), actionFail, actionFail, actionFail, false},
		{failed(kverr.NotFound), actionFail, actionFail, actionFail, false},
		{failed(kverr.IdempotencyMismatch), actionFail, actionFail, actionFail, false},
		{failed(kverr.BadRequest), actionFail, actionFail, actionRetry, false},
		{failed(kverr.KeyTooLong), actionFail, actionFail, actionRetry, false},
		{failed(kverr.ValueTooLarge), actionFail, actionFail, actionRetry, false},
		{failed(kverr.DiskFull), actionFail, actionFail, actionRetry, false},
		{failed(kverr.Conflict), actionFail, actionFail, actionRetry, false},
		{failed(kverr.WrongCluster), actionFail, actionFail, actionRetry, false},
		{failed(kverr.WrongStore), actionFail, actionFail, actionRetry, false},
		{fullOutcome, actionFail, actionFail, actionRetry, false},
		{failed(kverr.Deadline), actionFail, actionFail, actionReportUnknown, false},
		{failed(kverr.Canceled), actionFail, actionFail, actionReportUnknown, false},
		{lost(kverr.Deadline), actionFail, actionReportUnknown, actionReportUnknown, true},
		{lost(kverr.Canceled), actionFail, actionReportUnknown, actionReportUnknown, true},
	} {
		name := row.o.err.Error()
		read, mutation, inDoubt := call{}, call{isMutation: true}, call{isMutation: true, inDoubt: true}
		require.Equal(t, row.read, read.classifyRetry(&row.o), "%s: a read", name)
		require.Equal(t, row.mutation, mutation.classifyRetry(&row.o), "%s: a mutation", name)
		require.Equal(t, row.inDoubt, inDoubt.classifyRetry(&row.o), "%s: in doubt", name)
		require.False(t, read.inDoubt, name)
		require.Equal(t, row.doubt, mutation.inDoubt, name)
		require.True(t, inDoubt.inDoubt, name)
	}
	worn := call{isMutation: true, requestIDRenewals: maxRequestIDRenewals}
	o := failed(kverr.RequestTooOld)
	require.Equal(t, actionFail, worn.classifyRetry(&o))
}

// TestNoErrorSaysNothingHappenedWhenItMay makes random attempts against a log that may have taken each. If the final
// error's outcome is none, nothing was logged. If it is unknown, something may have been.
func TestNoErrorSaysNothingHappenedWhenItMay(t *testing.T) {
	const seed = 42
	random := rand.New(rand.NewPCG(seed, seed))
	ends := map[retryAction]int{}
	for range 100_000 {
		q := call{isMutation: true}
		logged, lately := false, false // an attempt is in the log; an attempt may be in the log
		for range 1 + random.IntN(8) {
			var o attemptOutcome
			switch random.IntN(7) {
			case 0:
				o, logged, lately = lost(kverr.Unavailable), logged || random.IntN(2) == 0, true
			case 1:
				o, logged, lately = failed(kverr.OutcomeUnknown), logged || random.IntN(2) == 0, true
			case 2:
				o, logged, lately = failed(kverr.Corrupt), logged || random.IntN(2) == 0, true
			case 3:
				o = failed(anyOf(random, kverr.NotPrimary, kverr.Busy, kverr.Unavailable, kverr.DiskFull, kverr.Deadline, kverr.BadRequest))
			case 4:
				if logged {
					continue // a node that has the request in its log returns success, as the first time
				}
				o = failed(anyOf(random, kverr.PreconditionFailed, kverr.NotANumber))
			case 5:
				o = failed(kverr.RequestTooOld)
			case 6:
				o = forgottenOutcome
			}
			v := q.classifyRetry(&o)
			err := o.err
			switch v {
			case actionRetry, actionReroute:
				continue
			case actionRenewID:
				require.False(t, lately, "a new request id while the old one may be in a log")
				q.requestIDRenewals++
				continue
			case actionReportUnknown:
				require.True(t, lately, "unknown without a reason")
				err = q.outcomeUnknownError(o.err)
			}
			ends[v]++
			if kverr.OutcomeOf(err.Code) == kverr.OutcomeNone {
				require.False(t, logged, "%v", err)
			}
			break
		}
		// The deadline passes between two attempts.
		busy := kverr.New(kverr.Busy, "")
		if kverr.OutcomeOf(q.giveUpError(busy, 0).Code) == kverr.OutcomeNone {
			require.False(t, lately)
		}
	}
	require.Positive(t, ends[actionFail])
	require.Positive(t, ends[actionReportUnknown])
}

func anyOf(random *rand.Rand, codes ...kverr.Code) kverr.Code { return codes[random.IntN(len(codes))] }
