package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/await"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// TestExpiryKeepsUp: each round deletes hundreds of expired keys of a backlog. There are a hundred rounds a second, so
// they delete tens of thousands of keys a second.
func TestExpiryKeepsUp(t *testing.T) {
	c := &cluster{t: t, via: loopback{}, disk: func(m *member) (store.Store, error) {
		return store.NewMemory(store.Options{Node: m.id}), nil
	}}
	c.startAll(1, ring.Settings{Partitions: 16, Replicas: 1, MinInSync: 1})
	cl := c.client()
	const keys, writers = 20_000, 64
	expires := client.Attributes{Expires: time.Now().Add(-time.Second)}
	e := c.members[0].node.engine
	e.expiring.Lock() // no round starts until all keys are written
	var tasks sync.WaitGroup
	for w := range writers {
		tasks.Go(func() {
			for i := w; i < keys; i += writers {
				if _, err := cl.Put(t.Context(), fmt.Append(nil, i), []byte("v"), client.WithAttributes(expires)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	tasks.Wait()
	require.EqualValues(t, keys, c.keys())
	before := e.expiryRounds
	e.expiring.Unlock()
	await.Until(t, "what expired is on no disk", func() bool { return c.keys() == 0 })
	e.expiring.Lock()
	defer e.expiring.Unlock()
	require.Less(t, e.expiryRounds-before, keys/200, "rounds in which something was found")
}

// TestVirtualExpiryAfterARestart: a restarted node must search all its partitions for expired keys. That must not delay
// the expiry of a key by seconds.
func TestVirtualExpiryAfterARestart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 1024, Replicas: 1, MinInSync: 1})
		v.healthy()
		cl := v.client()
		const ttl = 3 * time.Second
		expires := time.Now().Add(ttl)
		mustPut(t, cl, "late", "value", client.TTL(ttl))
		v.stop(v.members[0])
		v.start(v.members[0])
		v.healthy()
		require.EqualValues(t, 1, v.keys())
		v.pass(time.Until(expires) + 1500*time.Millisecond)
		require.Zero(t, v.keys())
	})
}
