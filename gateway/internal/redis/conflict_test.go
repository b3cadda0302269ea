package redis

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/ring/client"
)

// outrun runs write before each call to the store, except for the calls that write makes.
func (m *memory) outrun(write func(n int64)) {
	var writing atomic.Bool
	var calls atomic.Int64
	m.intercept(func(context.Context, []client.Op) error {
		if writing.CompareAndSwap(false, true) {
			write(calls.Add(1))
			writing.Store(false)
		}
		return nil
	})
}

// The store in memory grants no reservation. That is what a reader sees if it is slower than its reservation.
func TestReaderNeedsNoQuietMoment(t *testing.T) {
	store := newMemory()
	reader, writer := open(t, store).dial(), open(t, store).dial()
	store.outrun(func(n int64) { writer.expect(fmt.Sprintf("mset a %d b %d => +OK", n, n)) })
	for _, eval := range []string{"eval", "eval_ro"} {
		require.Equal(t, ":0", reader.do(eval, "return redis.call('get', 'a') - redis.call('get', 'b')", "0"))
	}
	store.intercept(nil)
}

func TestReadOnlyTokenReadsABusyTree(t *testing.T) {
	store, pages := newMemory(), func(_ *core.Config, c *Config) { c.pageBytes = 256 }
	d := open(t, store, pages)
	secret := d.grant(1, shopToken())[0]
	reader, writer := d.dial(), open(t, store, pages).dial()
	reader.expect("auth " + secret + " => +OK")
	require.Equal(t, ":500", writer.do(numbered("hset prices/h", 500, "f#", "000")...))
	require.Greater(t, store.ofTrees(), 10)
	store.outrun(func(n int64) { writer.expect(fmt.Sprintf("hset prices/h f1 %03d f499 %03d => :0", n, n)) })
	reader.send([]string{"hmget", "prices/h", "f1", "f499"})
	both := reader.read()
	store.intercept(nil)
	require.Len(t, both.items, 2, both.text)
	require.Equal(t, both.items[0], both.items[1])
	require.Zero(t, store.reservations.Load())
}

func TestFailedAttemptEndsItsReservation(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	var checks atomic.Int64
	var changed atomic.Bool
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if ops[0].Kind == client.OpCheck {
			checks.Add(1)
		} else if anyWrite(ops) && changed.CompareAndSwap(false, true) {
			d.store.set(t, "a", "other")
		}
		return nil
	})
	p.requireAnswer("-LIMIT…", p.do("eval", "local v = redis.call('get', 'a') while v do end redis.call('set', 'a', 1)", "1", "a"))
	require.Equal(t, []int64{1, 1}, []int64{d.store.reservations.Load(), checks.Load()})
}
