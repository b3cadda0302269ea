package credit

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// link delivers bytes at a fixed rate, and records its longest queue.
type link struct {
	bytesPerSecond float64
	roundTrip      time.Duration

	mu           sync.Mutex
	freeAt       time.Time
	longestQueue time.Duration
}

func (l *link) carry(bytes int) error {
	l.mu.Lock()
	queue := max(time.Until(l.freeAt), 0)
	l.longestQueue = max(l.longestQueue, queue)
	l.freeAt = time.Now().Add(queue + time.Duration(float64(bytes)/l.bytesPerSecond*float64(time.Second)))
	answerAt := l.freeAt.Add(l.roundTrip)
	l.mu.Unlock()
	<-time.After(time.Until(answerAt))
	return nil
}

func TestWindowFillsALinkWithAShortQueue(t *testing.T) {
	const writers, writes, bytes = 256, 40, 8 << 10
	synctest.Test(t, func(t *testing.T) {
		w := new(Windows).Of("n1") // each link follows a pause, so the round trip of the last one must not count
		for _, l := range []*link{
			{bytesPerSecond: 12e6, roundTrip: time.Millisecond},
			{bytesPerSecond: 12e6, roundTrip: 50 * time.Millisecond},
			{bytesPerSecond: 2e6, roundTrip: time.Millisecond},
		} {
			began := time.Now()
			var group sync.WaitGroup
			for range writers {
				group.Go(func() {
					for range writes {
						assert.NoError(t, w.Do(t.Context(), bytes, func() error { return l.carry(bytes) }))
					}
				})
			}
			group.Wait()
			require.Greater(t, writers*writes*bytes/time.Since(began).Seconds(), 0.9*l.bytesPerSecond)
			require.Less(t, l.longestQueue, 40*time.Millisecond+l.roundTrip)
			<-time.After(2 * time.Second)
		}
	})
}

func TestACanceledWriteLeavesItsTurnToTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(Windows).Of("n1")
		ctx, cancel := context.WithCancel(t.Context())
		stalled, results := make(chan error), make(chan error, 3)
		for i, ctx := range []context.Context{t.Context(), ctx, t.Context()} {
			go func() {
				results <- w.Do(ctx, 1<<20, func() error {
					if i == 0 {
						return <-stalled
					}
					return nil
				})
			}()
			synctest.Wait()
		}
		require.Empty(t, results)
		cancel()
		require.Equal(t, kverr.Canceled, kverr.CodeOf(<-results))
		stalled <- assert.AnError
		require.ElementsMatch(t, []error{assert.AnError, nil}, []error{<-results, <-results})
	})
}
