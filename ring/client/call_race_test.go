package client

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
)

func TestRaceCallerLeavesBetweenAttempts(t *testing.T) {
	c, n, _ := cluster(t, Config{}, echo)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, timeLeft := range []time.Duration{0, 24 * time.Hour} {
		for _, doubt := range []bool{false, true} {
			q := &call{isMutation: true, inDoubt: doubt, epoch: 1, node: n.id, address: n.address}
			refusal, w := &attemptOutcome{err: kverr.Retry(kverr.Busy, time.Hour, "")}, &waiter{deadline: time.Now().Add(timeLeft)}
			err := c.prepareRetry(ctx, q, refusal, w, &backoff.Backoff{Base: retryBase, Max: retryMax})
			require.Error(t, err)
			require.Equal(t, doubt, errors.Is(err, ErrOutcomeUnknown), "%v", err)
		}
	}
}

// A caller may reuse its key and value as soon as its call returns.
func TestRaceCallOutlastsTheEncodingOfItsFrame(t *testing.T) {
	moved := tableOf(1, &fakeNode{id: "n2"})
	for name, end := range map[string]func(*script, *sending){
		"canceled": func(_ *script, q *sending) { q.cancel() },
		"timed out": func(s *script, q *sending) {
			s.stream.mu.Lock()
			q.w.deadline, q.w.streamEnforcesDeadline = time.Now(), true
			s.stream.mu.Unlock()
			s.stream.expireRequests()
		},
		"withdrawn": func(s *script, _ *sending) { s.stream.withdrawMisrouted(moved, time.Now()) },
	} {
		s := newScript(t)
		q := s.send(t, "k")
		<-s.next().frames
		s.stream.encodeMu.Lock()
		go end(s, q)
		returned := false
		await.Until(t, "the call waits or returns", func() bool {
			select {
			case <-q.ended:
				returned = true
				return true
			default: // Only the stacks show a wait for a mutex.
				stacks := make([]byte, 1<<20)
				return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("awaitEncoded"))
			}
		})
		s.stream.encodeMu.Unlock()
		<-q.ended
		require.False(t, returned, name)
		require.True(t, q.w.maybeDelivered, name)
	}
}
