package node

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func (s *trappedStore) Exhausted() bool { return !s.cluster.room.Load() }

func TestVirtualFullDiskTakesWhatShrinks(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		put := func(key []byte, value string, options ...client.Option) kverr.Code {
			_, err := c.cl.Put(t.Context(), key, []byte(value), options...)
			return kverr.CodeOf(err)
		}
		both := func(a, b string) kverr.Code {
			_, err := c.cl.Atomic(t.Context(), []client.Op{{Key: c.a, Value: []byte(a)}, {Key: c.b, Value: []byte(b)}})
			return kverr.CodeOf(err)
		}
		require.Zero(t, both("aaaa", "bbbbb"))
		c.room.Store(true)
		c.full.Store(c.primary(otherPartition).id)
		require.Zero(t, put(c.b, "bbbb"))
		require.Zero(t, put(c.b, "bbbb", client.TTL(time.Hour)))
		require.Zero(t, put(keyIn(otherPartition, ".redis/cursors/"), "next"))
		require.Zero(t, both("aaaaa", "bbb"))
		_, err := c.cl.Touch(t.Context(), c.b, time.Hour)
		require.NoError(t, err)
		_, err = c.cl.GetAndTouch(t.Context(), c.b, time.Hour)
		require.NoError(t, err)

		_, err = c.cl.GetAndTouch(t.Context(), c.b, time.Hour, client.Once("again"))
		require.Equal(t, kverr.DiskFull, kverr.CodeOf(err), "its answer would be a further copy of the value")
		require.Equal(t, kverr.DiskFull, put(c.b, "bbb"))
		require.Equal(t, kverr.DiskFull, put(c.b, "b", client.WithAttributes(client.Attributes{ContentType: "text/plain"})))
		require.Equal(t, kverr.DiskFull, put(keyIn(otherPartition, "new"), ""))
		require.Equal(t, kverr.DiskFull, both("a", "bbbb"))
		c.full.Store(c.primary(homePartition).id)
		require.Zero(t, both("aaaa", "bbbb"))
		require.Equal(t, kverr.DiskFull, both("aaaaa", "b"))

		c.room.Store(false)
		require.Equal(t, kverr.DiskFull, put(c.a, "aaa"))
		require.Zero(t, put(keyIn(homePartition, ownkeys.StandbyPrefix), "a stamp"))
		require.Equal(t, []string{"aaaa", "bbbb"}, valuesOf(t, c.cl, c.a, c.b))
	})
}

func TestVirtualFullDiskEvaluatesATreeAsAWhole(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		left, right, mark := keyIn(homePartition, ".redis/pages/left"), keyIn(homePartition, ".redis/pages/right"), keyIn(homePartition, ".redis/trees/")
		write := func(ops ...client.Op) kverr.Code {
			head := client.Op{Key: c.a, Value: []byte("head"), Options: []client.Option{
				client.WithAttributes(client.Attributes{ContentType: "application/vnd.kring.tree.list"}),
			}}
			_, err := c.cl.Atomic(t.Context(), append([]client.Op{head}, ops...))
			return kverr.CodeOf(err)
		}
		require.Zero(t, write(client.Op{Key: left, Value: []byte("aaaa")}, client.Op{Key: right, Value: []byte("bbbb")}))
		c.room.Store(true)
		c.full.Store(c.primary(homePartition).id)
		require.Equal(t, kverr.DiskFull, write(client.Op{Key: left, Value: []byte("aaaaa")}))
		require.Zero(t, write(client.Op{Key: left, Value: []byte("aaabbbb")}, client.Op{Kind: client.OpDelete, Key: right}, client.Op{Key: mark}))
	})
}

func (s *trappedStore) Stats() store.Stats {
	stats := s.Store.Stats()
	stats.FreeBytes = s.cluster.free.Load()
	return stats
}

func TestVirtualFullFollowerStopsWrites(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		follower := c.members[slices.IndexFunc(c.members, func(m *member) bool { return m != c.primary(homePartition) })]
		put := func() error {
			_, err := c.cl.Put(t.Context(), c.a, []byte("v"))
			return err
		}
		c.free.Store(2 * criticalFreeBytes)
		c.full.Store(follower.id)
		await.Until(t, "the primary refuses writes", func() bool { return put() != nil })
		require.Equal(t, kverr.DiskFull, kverr.CodeOf(put()))
		require.ErrorContains(t, put(), "node "+string(follower.id))
		_, err := c.cl.Delete(t.Context(), c.a)
		require.NoError(t, err)

		c.free.Store(criticalFreeBytes - 1)
		await.Until(t, "the cluster gives the disk up", func() bool { return put() == nil })
		c.free.Store(2 * criticalFreeBytes)
		await.Until(t, "the primary refuses writes again", func() bool { return put() != nil })
		c.full.Store(ring.NodeID(""))
		await.Until(t, "there is room again", func() bool { return put() == nil })
	})
}

func TestVirtualExhaustedDiskTakesWhatFrees(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		anchor, job, event := keyIn(homePartition, ".redis/trees/"), keyIn(homePartition, "job"), keyIn(homePartition, "event")
		write := func(ops ...client.Op) kverr.Code {
			_, err := c.cl.Atomic(t.Context(), ops)
			return kverr.CodeOf(err)
		}
		list := tree.New(noPages{}, 128)
		head := func() client.Op {
			value, _ := list.Flush(string(c.a))
			return client.Op{Key: c.a, Value: value, Options: []client.Option{client.WithAttributes(client.Attributes{ContentType: tree.ContentTypePrefix + "list"})}}
		}
		list.Insert(0, slices.Repeat([]tree.Item{{Value: "element"}}, 1000)...)
		require.Zero(t, write(head(), client.Op{Key: anchor, Value: []byte("owner")}, client.Op{Key: job, Value: make([]byte, 100)}))
		c.full.Store(c.primary(homePartition).id)

		_, err := c.cl.Put(t.Context(), anchor, nil) // a sweeper begins
		require.NoError(t, err)
		require.Equal(t, kverr.DiskFull, write(head()))
		list.Remove(0, 1000)
		list.Insert(0, slices.Repeat([]tree.Item{{Value: "element"}}, 500)...)
		require.Zero(t, write(head()))
		remove := client.Op{Kind: client.OpDelete, Key: job}
		require.Equal(t, kverr.DiskFull, write(remove, client.Op{Key: event, Value: make([]byte, 90)}))
		require.Zero(t, write(remove, client.Op{Key: event, Value: []byte("removed")}))
	})
}

// noPages is the host of a tree that reads no page.
type noPages struct{}

func (noPages) Read([]tree.Page) ([]string, error) { return nil, tree.ErrChanged }
func (noPages) Charge(int, int) error              { return nil }
func (noPages) ReserveMemory(int) error            { return nil }
