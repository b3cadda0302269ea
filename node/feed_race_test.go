package node

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// All keys change after the first batch of the present state, while the feed lags. After a long pause, the watch
// catches up in the middle of its listing.
func TestRaceKeysChangeDuringThePresentState(t *testing.T) {
	for name, op := range map[string]client.Op{
		"put": {}, "delete": {Kind: client.OpDelete},
		"touch": {Kind: client.OpTouch, Options: []client.Option{client.TTL(time.Hour)}},
	} {
		for _, pause := range []time.Duration{0, 6 * time.Second} {
			t.Run(fmt.Sprint(name, " ", pause), func(t *testing.T) {
				withRace(t, 1, func(t *testing.T, c *raceCluster) {
					const keys = 40
					putNumbered(t, c.cl, "k", keys)
					startWatch(t, c.cl, client.OneKey([]byte("other")), client.WatchOptions{Initial: true}).expect("synced")
					w := startWatch(t, c.cl, client.Range{}, client.WatchOptions{Initial: true, SkipRenewals: true})
					w.expect("put k00000")
					c.pass(pause)

					disk := c.n1.store.(*heldStore)
					disk.hidesHistory.Store(true)
					time.AfterFunc(time.Second, func() { disk.hidesHistory.Store(false) })
					want, got := map[string]uint64{}, map[string]uint64{}
					for i := range keys {
						op.Key = fmt.Appendf(nil, "k%05d", i)
						r := c.cl.Batch(t.Context(), []client.Op{op})[0]
						require.NoError(t, r.Err)
						want[string(op.Key)] = r.Version
					}
					for event := w.next(); event != "synced"; event = w.next() {
						require.Greater(t, w.last.Version, got[string(w.last.Key)], event)
						got[string(w.last.Key)] = w.last.Version
					}
					require.Equal(t, want, got)
					mustPut(t, c.cl, "last", "")
					w.expect("put last")
				})
			})
		}
	}
}

// A watch that waits for its turn must not share the position of a scan that began before its call.
func TestRaceWatchBeginsAfterEarlierWrites(t *testing.T) {
	withRace(t, 2, func(t *testing.T, c *raceCluster) {
		released := make(chan struct{})
		cl := c.scanClient(func(req *kringv1.ScanRequest, send func()) {
			send()
			if len(req.GetPartitions()) > 1 {
				<-released
			}
		})
		begin := func(r client.Range) *pulled {
			w := startWatch(t, cl, r, client.WatchOptions{})
			go w.expect("synced")
			synctest.Wait()
			return w
		}
		for range 4 {
			begin(client.Range{})
		}
		mustPut(t, c.cl, "before", "")
		w := begin(client.Range{})
		begin(client.OneKey(raceKey))
		close(released)
		synctest.Wait()
		mustPut(t, c.cl, "after", "")
		w.expect("put after")
		mustPut(t, c.cl, "last", "")
		w.expect("put last")
	})
}

func TestRaceFeedWakesAfterTheApply(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		w := startWatch(t, c.cl, client.Range{}, client.WatchOptions{Initial: true}).expect("synced")
		for id := range byte(3) {
			resume := c.hold(c.n1, beforeApply, func() error { return errorOf(c.incrementAt(t.Context(), c.n1, id+1, 1)) })
			c.pass(10 * time.Millisecond)
			require.NoError(t, resume())
			applied := time.Now()
			w.expect("put k")
			require.Less(t, time.Since(applied), 10*time.Millisecond)
		}
	})
}

func TestRaceWatchEndsWithItsExactPosition(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var at client.Position
		for batch, err := range c.cl.WatchBatches(ctx, client.Range{}, client.WatchOptions{}) {
			require.True(t, err == nil || ctx.Err() != nil, "%v", err)
			for _, change := range batch {
				at = change.Position
				if change.Kind == client.ChangeSynced {
					mustPut(t, c.cl, "first", "")
				}
				if change.Kind == client.ChangePut {
					cancel()
				}
			}
		}
		mustPut(t, c.cl, "second", "")
		startWatch(t, c.cl, client.Range{}, client.WatchOptions{Since: at}).expect("put second", "synced")
	})
}
