package node

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring/client"
)

var contentionCallers = flag.Int("contention.callers", 24, "how many callers share a key in TestVirtualCallersTakeTurns")

// newSlowSyncs returns a cluster on virtual time in which each sync of a log takes the given time.
func newSlowSyncs(t *testing.T, each time.Duration) *virtual {
	v := unstartedVirtual(t)
	var slow atomic.Bool
	delay := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if slow.Load() && op.Kind == errorfs.OpFileSyncData && op.Path[len(op.Path)-4:] != ".sst" {
			v.pass(each)
		}
		return nil
	})
	v.disk = func(m *member) (store.Store, error) {
		return store.New(string(m.id), store.Options{FS: errorfs.Wrap(vfs.NewMem(), delay), Node: m.id, SegmentBytes: 8 << 20, CacheBytes: 1 << 20})
	}
	v.startAll(3, anyKeys)
	v.healthy()
	slow.Store(true)
	t.Cleanup(func() { slow.Store(false) })
	return v
}

// sharedKeyLoad is one transaction of a caller. own has keys that no other caller uses.
type sharedKeyLoad func(ctx context.Context, cl *client.Client, caller int, own [][]byte) error

var sharedKey, secondSharedKey = keyIn(3, "shared"), keyIn(6, "shared")

func putAll(ctx context.Context, cl *client.Client, keys ...[]byte) error {
	_, err := cl.Atomic(ctx, puts("1", keys...))
	return err
}

func incrementAll(ctx context.Context, cl *client.Client, keys ...[]byte) error {
	return cl.Update(ctx, keys, func(read []client.OpResult) ([]client.Op, error) {
		n, _ := strconv.Atoi(string(read[0].Value.Value)) // an absent key counts as 0
		return puts(strconv.Itoa(n+1), keys...), nil
	})
}

var sharedKeyLoads = map[string]sharedKeyLoad{
	"last": func(ctx context.Context, cl *client.Client, _ int, own [][]byte) error {
		return putAll(ctx, cl, append(own, sharedKey)...)
	},
	"anywhere": func(ctx context.Context, cl *client.Client, caller int, own [][]byte) error {
		return putAll(ctx, cl, slices.Insert(own, caller%2, sharedKey)...)
	},
	"two keys": func(ctx context.Context, cl *client.Client, caller int, own [][]byte) error {
		return putAll(ctx, cl, slices.Insert(append(own, secondSharedKey), caller%2, sharedKey)...)
	},
	"update, first": func(ctx context.Context, cl *client.Client, _ int, own [][]byte) error {
		return incrementAll(ctx, cl, slices.Insert(own, 0, sharedKey)...)
	},
	"update, last": func(ctx context.Context, cl *client.Client, _ int, own [][]byte) error {
		return incrementAll(ctx, cl, append(own, sharedKey)...)
	},
}

// timePerCommit runs the same number of transactions in each caller.
func timePerCommit(t *testing.T, cl *client.Client, load sharedKeyLoad, callers, each int) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	var running sync.WaitGroup
	for caller := range callers {
		name := fmt.Sprint("own", caller)
		running.Go(func() {
			for range each {
				assert.NoError(t, load(ctx, cl, caller, [][]byte{keyIn(0, name), keyIn(1, name), keyIn(2, name)}))
			}
		})
	}
	running.Wait()
	return time.Since(began) / time.Duration(callers*each)
}

func (v *virtual) restarts() (n uint64) {
	for _, m := range v.members {
		n += m.node.engine.transactionStats().Restarts
	}
	return n
}

// TestVirtualCallersTakeTurns: many callers with a shared key commit as much as one caller, wherever that key stands. A reader of
// the key waits for a few commits, and not for the whole queue.
func TestVirtualCallersTakeTurns(t *testing.T) {
	slowtest.Mark(t)
	const each = 3
	for name, load := range sharedKeyLoads {
		for _, syncTime := range []time.Duration{10 * time.Millisecond, 150 * time.Millisecond} {
			t.Run(fmt.Sprint(name, ", ", syncTime), func(t *testing.T) {
				bubble.Run(t, func(t *testing.T) {
					v := newSlowSyncs(t, syncTime)
					cl := v.client()
					alone := timePerCommit(t, cl, load, 1, 6)
					slowest := inBackgroundUntilStopped(func() time.Duration {
						v.pass(alone)
						began := time.Now()
						_, err := cl.Get(t.Context(), sharedKey)
						assert.NoError(t, err)
						return time.Since(began)
					})
					together := timePerCommit(t, cl, load, *contentionCallers, each)
					read := slowest()
					t.Logf("alone %v, together %v, %d restarts, slowest read %v", alone, together, v.restarts(), read)
					require.Less(t, together, alone*100/80)
					require.Less(t, v.restarts(), uint64(3*each**contentionCallers))
					require.Less(t, read, 4*alone)
					v.nothingPending()
				})
			})
		}
	}
}

func TestVirtualSlowUpdateGetsItsTurn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newSlowSyncs(t, 10*time.Millisecond)
		cl := v.client()
		slowest := inBackgroundUntilStopped(func() time.Duration {
			began := time.Now()
			_, err := cl.Put(t.Context(), sharedKey, []byte("fast"))
			assert.NoError(t, err)
			return time.Since(began)
		})
		tries := 0
		err := cl.Update(t.Context(), [][]byte{sharedKey}, func([]client.OpResult) ([]client.Op, error) {
			tries++
			v.pass(300 * time.Millisecond)
			return puts("slow", sharedKey), nil
		})
		require.Less(t, slowest(), 450*time.Millisecond, "the write ends the reservation")
		require.NoError(t, err)
		require.Equal(t, 2, tries)
	})
}

// inBackgroundUntilStopped repeats measure. stop returns its largest result.
func inBackgroundUntilStopped(measure func() time.Duration) (stop func() time.Duration) {
	var stopped atomic.Bool
	largest := make(chan time.Duration)
	go func() {
		var d time.Duration
		for !stopped.Load() {
			d = max(d, measure())
		}
		largest <- d
	}()
	return func() time.Duration {
		stopped.Store(true)
		return <-largest
	}
}
