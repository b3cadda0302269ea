package flow

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// snapshotLink carries streams of snapshots through one queue.
type snapshotLink struct {
	rate      float64 // bytes a second
	roundTrip time.Duration
	busy      time.Duration // the nodes delay each receipt for so long
	hidesBusy bool
}

// run sends on new streams, each for 2 s, as the moves of small copies do. It returns the part of the link's rate that
// they have used, and the longest queue.
func (l snapshotLink) run(t *testing.T, streams int) (used float64, longestQueue time.Duration) {
	const duration = 20 * time.Second
	var mu sync.Mutex
	var senders, receipts sync.WaitGroup
	began, freeAt, sent := time.Now(), time.Now(), 0
	send := func(w *Background, bytes int) {
		mu.Lock()
		defer mu.Unlock()
		queue := max(time.Until(freeAt), 0) + time.Duration(float64(bytes)/l.rate*float64(time.Second))
		freeAt, longestQueue, sent = time.Now().Add(queue), max(longestQueue, queue), sent+bytes
		if w.RecordSend(bytes, false) {
			receipts.Go(func() {
				<-time.After(queue + l.roundTrip + l.busy)
				w.HandleReceipt(map[bool]time.Duration{false: l.busy}[l.hidesBusy])
			})
		}
	}
	for range streams {
		senders.Go(func() {
			for time.Since(began) < duration {
				w := NewBackground(l.roundTrip)
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				for room, err := w.Await(ctx); err == nil && ctx.Err() == nil; room, err = w.Await(ctx) {
					send(w, min(room, 128<<10))
				}
				cancel()
			}
		})
	}
	senders.Wait()
	receipts.Wait()
	return float64(sent) / l.rate / freeAt.Sub(began).Seconds(), longestQueue
}

func TestSnapshotsFillALinkAndKeepItsQueueShort(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		link     snapshotLink
		streams  int
		minUsed  float64
		maxQueue time.Duration
	}{
		{snapshotLink{rate: 12e6, roundTrip: ms / 5}, 1, 0.95, 20 * ms},
		{snapshotLink{rate: 12e6, roundTrip: ms / 5}, 4, 0.95, 45 * ms},
		{snapshotLink{rate: 1e6, roundTrip: ms}, 1, 0.95, 100 * ms},
		{snapshotLink{rate: 12e6, roundTrip: 50 * ms}, 1, 0.8, 150 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			used, queue := c.link.run(t, c.streams)
			require.Greater(t, used, c.minUsed, "%+v", c)
			require.Less(t, queue, c.maxQueue, "%+v", c)
		})
	}
}

func TestBusyNodesDoNotStarveTheirSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := snapshotLink{rate: 12e6, roundTrip: time.Millisecond / 5, busy: 100 * time.Millisecond}
		used, _ := link.run(t, 1)
		link.hidesBusy = true
		starved, _ := link.run(t, 1)
		require.Greater(t, used, 4*starved)
	})
}
