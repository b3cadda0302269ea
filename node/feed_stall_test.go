package node

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/feed"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// event returns the next event, also if it is a position.
func (w *pulled) event() client.Change {
	w.t.Helper()
	c, err, _ := w.pull()
	require.NoError(w.t, err)
	return c
}

// keyAt returns a key whose primary is a node.
func keyAt(cl *client.Client, id ring.NodeID) string {
	for i := 0; ; i++ {
		key, t := fmt.Sprint("k", i), cl.Table()
		if t.Partitions[ring.PartitionOf([]byte(key), uint32(len(t.Partitions)))].Primary.Node == id {
			return key
		}
	}
}

func (v *virtual) setState(id ring.NodeID, state ring.MemberState) {
	v.coordinator.mu.Lock()
	defer v.coordinator.mu.Unlock()
	v.coordinator.update(func(t *ring.Table) *ring.Table {
		m := *t.Member(id)
		m.State = state
		return t.WithMember(t.Version+1, m)
	})
}

func TestVirtualWatchWithAnUnreachablePrimary(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 2, watchable(4, 1))
		cl := v.client()
		w := startWatch(t, cl, client.Range{}, client.WatchOptions{}).expect("synced")
		v.fabric.isolate("n2", true)
		c := w.event()
		require.Equal(t, client.ChangeStalled, c.Kind, "no position may claim that nothing is missing")
		require.False(t, c.Stall.Offline, "the partition map says that the node is up")
		require.Contains(t, c.Stall.Reason, "n2")
		v.fabric.isolate("n2", false)
		for c.Kind == client.ChangeStalled {
			c = w.event()
		}
		require.Equal(t, client.ChangePosition, c.Kind)
	})
}

// TestVirtualWatchAtAPrimaryWithoutLease: the feed stays open, but its node cannot know whether it is still the primary.
func TestVirtualWatchAtAPrimaryWithoutLease(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 2, watchable(1, 2))
		cl := v.client()
		v.healthy()
		w := startWatch(t, cl, client.OneKey([]byte("k")), client.WatchOptions{}).expect("synced")
		v.fabric.setCut("n1", "n2", true)
		v.fabric.setCut("n2", "n1", true)
		c := w.event()
		require.Equal(t, client.ChangeStalled, c.Kind)
		require.False(t, c.Stall.Partial)
		v.fabric.setCut("n1", "n2", false)
		v.fabric.setCut("n2", "n1", false)
	})
}

func TestVirtualWatchBeginsWhileAPartitionIsOffline(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 2, watchable(4, 1))
		cl := v.client()
		here, away := keyAt(cl, "n1"), keyAt(cl, "n2")
		mustPut(t, cl, here, "")
		mustPut(t, cl, away, "")
		v.powerCut(v.members[1], rand.New(rand.NewPCG(1, 1)))
		v.setState("n2", ring.MemberDown)
		plain := startWatch(t, cl, client.Range{}, client.WatchOptions{}).expect("stalled")
		require.True(t, plain.last.Stall.Offline && plain.last.Stall.Partial)
		initial := startWatch(t, cl, client.Range{}, client.WatchOptions{Initial: true}).expect("stalled", "put "+here)
		mustPut(t, cl, here, "")
		resumed := startWatch(t, cl, client.Range{}, client.WatchOptions{Since: plain.at})
		all := []*pulled{plain, initial, resumed}
		afterStalls := func(w *pulled) string {
			for w.next() == "stalled" {
				require.True(t, w.last.Stall.Offline)
			}
			return w.last.Kind.String() + " " + string(w.last.Key)
		}
		for _, w := range all {
			require.Equal(t, "put "+here, afterStalls(w))
		}
		v.pass(30 * time.Second)
		v.start(v.members[1])
		v.setState("n2", ring.MemberUp)
		for _, w := range all {
			require.Equal(t, "reset ", afterStalls(w))
			w.expect("put "+min(here, away), "put "+max(here, away), "synced")
		}
	})
}

// TestVirtualStateResumes reads the present state slowly, in many short streams, while keys change. The reader must end
// with the cluster's state, and no stream may begin again.
func TestVirtualStateResumes(t *testing.T) {
	slowtest.Mark(t)
	bubble.Run(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(8, 8))
		v := newVirtual(t, 2, watchable(4, 1))
		cl, stored, view := v.client(), map[string]uint64{}, map[string]uint64{}
		const keys = 200
		for i := range keys {
			stored[fmt.Sprintf("%03d", i)] = mustPut(t, cl, fmt.Sprintf("%03d", i), "")
		}
		since, next, synced, early := client.Position(""), "", false, 0
		for streams := 0; !synced; streams++ {
			require.Less(t, streams, 100, "the state makes no progress")
			w := startWatch(t, cl, client.Range{}, client.WatchOptions{Initial: true, Since: since})
			for n := 30 + rng.IntN(30); n > 0 && !synced; n-- {
				c := w.event()
				require.NotEqual(t, client.ChangeReset, c.Kind)
				switch key := string(c.Key); c.Kind {
				case client.ChangePut:
					if view[key] != 0 && view[key] < c.Version && next < "190" {
						early++
					}
					view[key], next = c.Version, max(next, key)
				case client.ChangeDelete:
					delete(view, key)
				default:
					since, synced = c.Position, c.Kind == client.ChangeSynced
				}
				if next < "190" && rng.IntN(8) == 0 {
					changeKey(t, cl, stored, []string{next, fmt.Sprintf("%03d", rng.IntN(keys))}[rng.IntN(2)], rng.IntN(2) == 0)
				}
				v.pass(400 * time.Millisecond)
			}
			w.stop()
		}
		require.Equal(t, stored, view)
		require.Positive(t, early, "a long listing must read the history before it ends")
	})
}

func changeKey(t *testing.T, cl *client.Client, stored map[string]uint64, key string, put bool) {
	switch {
	case key == "":
	case put:
		stored[key] = mustPut(t, cl, key, "")
	default:
		_, err := cl.Delete(t.Context(), []byte(key))
		require.NoError(t, err)
		delete(stored, key)
	}
}

// idleFeed is a client that watches nothing until ctx ends.
type idleFeed struct {
	grpc.ServerStream
	ctx  context.Context
	open chan struct{} // receives a token when the node has accepted the feed
}

func (f idleFeed) Context() context.Context         { return f.ctx }
func (f idleFeed) Send(*kringv1.FeedResponse) error { return nil }

func (f idleFeed) Recv() (*kringv1.FeedRequest, error) {
	f.open <- struct{}{}
	<-f.ctx.Done()
	return nil, io.EOF
}

func TestWatchAboveTheLimitOfFeeds(t *testing.T) {
	c := newCluster(t, 1, watchable(1, 1))
	cl, n := c.client(), c.members[0].node
	await.Until(t, "the node has its partition map", n.isClusterFormed)
	idle := idleFeed{ctx: t.Context(), open: make(chan struct{})}
	var feeds sync.WaitGroup
	t.Cleanup(feeds.Wait)
	for range feed.MaxFeeds {
		feeds.Go(func() { assert.NoError(t, n.Feed(idle)) })
		<-idle.open
	}
	w := startWatch(t, cl, client.Range{}, client.WatchOptions{})
	var err error
	for err == nil {
		_, err, _ = w.pull()
	}
	require.Equal(t, kverr.Busy, kverr.CodeOf(err))
}
