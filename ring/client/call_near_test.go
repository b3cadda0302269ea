package client

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/flow"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client/internal/near"
)

func TestOnlyAValueOrItsAbsenceIsFinalAtAFollower(t *testing.T) {
	answer := func(code kverr.Code, refusal kringv1.NearRefusal) *waiter {
		return &waiter{response: &kringv1.Response{Code: code, NearRefusal: refusal}}
	}
	for name, c := range map[string]struct {
		attempt *waiter
		want    near.Outcome
	}{
		"value":           {answer(0, 0), near.Follower},
		"absent":          {answer(kverr.NotFound, 0), near.Follower},
		"no lease":        {answer(kverr.NotPrimary, kringv1.NearRefusal_NEAR_REFUSAL_NO_LEASE), near.NoLease},
		"written":         {answer(kverr.NotPrimary, kringv1.NearRefusal_NEAR_REFUSAL_WRITTEN), near.Written},
		"expired":         {answer(kverr.NotPrimary, kringv1.NearRefusal_NEAR_REFUSAL_EXPIRED), near.Expired},
		"earlier release": {answer(kverr.NotPrimary, 0), near.NoLease},
		"later release":   {answer(kverr.NotPrimary, 99), near.NoLease},
		"new epoch":       {&waiter{err: errPrimaryChanged}, near.NoLease},
		"lost value":      {answer(kverr.Corrupt, 0), near.Failed},
		"busy":            {answer(kverr.Busy, 0), near.Failed},
		"silent":          {&waiter{err: errTimeout, maybeDelivered: true}, near.Failed},
	} {
		o := classifyAttempt(c.attempt)
		require.Equal(t, c.want, classifyNearRead(&o), name)
	}
}

func TestZoneMustBeAName(t *testing.T) {
	require.ErrorContains(t, Config{Seeds: StaticSeeds("127.0.0.1:7100"), Zone: "a\n"}.Validate(), "Zone")
}

func TestNearReadWaitsWhileDataArrives(t *testing.T) {
	const ms = time.Millisecond
	for arrivesFor, waits := range map[time.Duration]time.Duration{0: 100 * ms, 350 * ms: 500 * ms, time.Minute: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var received atomic.Uint64
			began, s := time.Now(), newBatchStream("n1", connection{meter: new(flow.Meter)}, defaultSilenceTimeout, nil)
			w := &waiter{done: make(chan struct{}, 1), deadline: began.Add(near.StallTimeout), streamEnforcesDeadline: true}
			w.progress.MaxDeadline = began.Add(time.Second)
			w.progress.Begin(&received)
			for at := 45 * ms; at < min(arrivesFor, time.Second); at += 100 * ms {
				time.AfterFunc(at, func() { received.Add(1 << 20) })
			}
			s.do(t.Context(), w)
			require.Equal(t, errTimeout, w.err)
			require.Equal(t, waits, time.Since(began))
		})
	}
}
