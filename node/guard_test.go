package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/frozen"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var withGuards = ring.Settings{Partitions: 8, Replicas: 3, MinInSync: 2}

// guard reads absent keys of one partition, and returns the check that stands for them.
func (c *trapped) guard(keys ...[]byte) client.Op {
	results, err := c.cl.Atomic(c.t.Context(), gets(keys...), client.Guarded())
	require.NoError(c.t, err)
	require.NotZero(c.t, results[0].Guard)
	return check(keys[0], client.If(client.Condition{Guards: []client.Guard{results[0].Guard}}))
}

func (c *trapped) commit(ops ...client.Op) error {
	_, err := c.cl.Atomic(c.t.Context(), ops, client.Guarded())
	return err
}

func TestVirtualGuardEndsWithAPutOfItsKeys(t *testing.T) {
	withTraps(t, withGuards, func(t *testing.T, c *trapped) {
		for _, p := range []ring.PartitionID{homePartition, otherPartition} {
			first, absent, free := keyIn(p, "first"), keyIn(p, "absent"), keyIn(p, "free")
			for name, change := range map[string]func(){
				"a put":               func() { mustPut(t, c.cl, string(absent), "v") },
				"a transaction":       func() { require.NoError(t, c.commit(puts("v", keyIn(5, "home"), absent)...)) },
				"a change of primary": func() { c.handOverAndWait(p) },
				"time":                func() { c.pass(61 * time.Second) },
			} {
				guard := c.guard(first, absent)
				change()
				_, err := c.cl.Delete(t.Context(), absent)
				require.NoError(t, err)
				c.guard(first, absent) // it must not get the same ID
				require.ErrorIs(t, c.commit(client.Op{Key: c.a}, guard), client.ErrPreconditionFailed, name)
			}
			guard := c.guard(first, absent)
			mustPut(t, c.cl, string(free), "v")
			require.NoError(t, c.commit(client.Op{Key: c.a}, guard))
			require.ErrorIs(t, c.commit(client.Op{Key: c.a}, guard), client.ErrPreconditionFailed, "a commit ends it")
		}
	})
}

func (c *trapped) handOverAndWait(p ring.PartitionID) {
	before := c.primary(p)
	c.handOver(p)
	await.Until(c.t, "another primary", func() bool { return c.primary(p) != before })
	c.healthy()
}

// TestVirtualPreparedPutEndsAGuard: a transaction is committed with its decision, before the participant puts the key.
func TestVirtualPreparedPutEndsAGuard(t *testing.T) {
	settings := withGuards
	settings.Replicas, settings.MinInSync = 1, 1
	withTraps(t, settings, func(t *testing.T, c *trapped) {
		guard := c.guard(keyIn(otherPartition, "first"), c.b)
		stopped, resume := c.stopAt(entry.OpDecide)
		done := c.transfer()
		<-stopped
		require.ErrorIs(t, c.commit(client.Op{Key: keyIn(otherPartition, "free")}, guard), client.ErrPreconditionFailed)
		resume()
		require.NoError(t, <-done)
	})
}

func TestVirtualLockKeepsGuardedKeysAbsent(t *testing.T) {
	settings := withGuards
	settings.Replicas, settings.MinInSync = 1, 1
	withTraps(t, settings, func(t *testing.T, c *trapped) {
		absent, free, other := keyIn(otherPartition, "absent"), keyIn(otherPartition, "free"), c.primary(otherPartition)
		put := func(key []byte) kverr.Code {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			_, err := c.cl.Put(ctx, key, nil)
			return kverr.CodeOf(err)
		}
		guard := c.guard(c.b, absent)
		stopped, resume := c.stopAt(entry.OpDecide)
		done := inBackground(func() error { return c.commit(client.Op{Key: c.a}, guard) })
		<-stopped
		require.Equal(t, kverr.Unavailable, put(absent))
		require.Zero(t, put(free))

		c.kill(other)
		c.start(other)
		await.Until(t, "the partition serves again", func() bool {
			_, err := c.cl.Get(t.Context(), free)
			return err == nil
		})
		require.Equal(t, kverr.Unavailable, put(absent))
		resume()
		require.NoError(t, <-done)
		require.Zero(t, put(absent))
	})
}

func TestVirtualGuardedTransactionIsLarger(t *testing.T) {
	withTraps(t, withGuards, func(t *testing.T, c *trapped) {
		ops := []client.Op{{Key: c.a}}
		for i := range client.MaxAtomicOps + 1 {
			ops = append(ops, client.Op{Kind: client.OpDelete, Key: fmt.Appendf(nil, "{%s}%d", c.b, i)})
		}
		_, err := c.cl.Atomic(t.Context(), ops)
		require.Equal(t, kverr.BadRequest, kverr.CodeOf(err))
		last := ops[len(ops)-1].Key
		mustPut(t, c.cl, string(last), "v")
		require.NoError(t, c.commit(ops...))
		_, err = c.cl.Get(t.Context(), last)
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

func TestVirtualFrozenState(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 4, Replicas: 1, MinInSync: 1})
		cl := v.client()
		read := func(keys ...string) (values []string, _ error) {
			r := client.Range{Prefix: []byte("{t}p/"), Values: true, Frozen: 7}
			for _, key := range keys {
				r.Keys = append(r.Keys, []byte(key))
			}
			for item, err := range cl.Scan(t.Context(), r) {
				if err != nil {
					return nil, err
				}
				values = append(values, string(item.Value[:3]))
			}
			return values, nil
		}
		keys := []string{"{t}p/1", "{t}p/2", "{t}p/3", "{t}outside"}
		for _, key := range keys {
			mustPut(t, cl, key, "old"+string(make([]byte, maxScanBytes/2))) // so that the answer has two parts
		}
		_, err := read()
		require.NoError(t, err)
		keys = append(keys, "{t}p/4")
		for _, key := range keys {
			mustPut(t, cl, key, "new")
		}
		values, err := read(keys...)
		require.NoError(t, err)
		require.Equal(t, slices.Repeat([]string{"old"}, 3), values)
		v.pass(2 * frozen.MaxIdle)
		_, err = read(keys...)
		require.ErrorIs(t, err, client.ErrPreconditionFailed)
	})
}
