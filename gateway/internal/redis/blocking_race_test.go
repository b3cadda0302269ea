package redis

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/waiters"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// lateReads runs a hook once, between a read and its answer.
type lateReads struct {
	*memory
	hook atomic.Pointer[func()]
}

func (l *lateReads) Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	v, err := l.memory.Get(ctx, key, options...)
	if hook := l.hook.Swap(nil); hook != nil {
		(*hook)()
	}
	return v, err
}

// awaitChanges waits until the watches of the waiters have reported so many events. The start of a watch is one.
func (d *testFrontend) awaitChanges(n uint64) {
	await.Until(d.t, "the watch", func() bool { return d.waiters.ChangeSeq() >= n })
}

func TestRacePushFollowsTheEmptyRead(t *testing.T) {
	store := &lateReads{memory: newMemory()}
	d := open(t, store.memory, unhurried, func(c *core.Config, _ *Config) { c.Client = store })
	p, other := d.dial(), open(t, store.memory).dial()
	p.expect("blpop l 0.01 => *nil") // The watch outlasts this waiter.
	d.awaitChanges(1)
	store.hook.Store(new(func() {
		other.expect("rpush l a => :1")
		d.awaitChanges(2)
	}))
	p.expect("blpop l 30 => *[$l $a]")
}

func TestRaceWaiterContinuesAfterALateConflict(t *testing.T) {
	d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.commandTimeout = time.Second })
	p := d.block("blpop l 30")
	d.awaitChanges(1)
	_, release := d.store.holdWrite()
	d.dial().expect("rpush l a b => -UNCERTAIN…")
	open(t, d.store).dial().expect("rpush l c => :1")
	d.awaitChanges(2)
	release()
	p.requireNext("*[$l $c]")
}

func TestRaceWaiterTimesOutDuringItsCommit(t *testing.T) {
	d, w := open(t, newMemory()), waiters.NewWaiter(blockedCommand{}, []string{"l"}, false)
	require.NoError(t, d.waiters.Enqueue(w, 0))
	require.Same(t, w, d.waiters.Claim(t, "l", nil, false))
	served := make(chan bool)
	go func() {
		o, _ := (&conn{Server: d.Server}).awaitOutcome(w, false, time.After(0), nil)
		served <- o.Served
	}()
	await.Until(t, "the timeout", func() bool { return d.waiters.LeavingCount("l") == 1 })
	d.waiters.Complete(w, waiters.Outcome{Served: true})
	require.True(t, <-served)
}

// silentWatches holds back all events of watches.
type silentWatches struct{ *memory }

func (silentWatches) WatchBatches(
	ctx context.Context, _ client.Range, _ client.WatchOptions,
) iter.Seq2[[]*client.Change, error] {
	return func(func([]*client.Change, error) bool) { <-ctx.Done() }
}

func TestRaceAttemptPassesOnTheWaitersThatItHasNotServed(t *testing.T) {
	store := newMemory()
	d := open(t, store, unhurried, func(c *core.Config, _ *Config) { c.Client = silentWatches{store} })
	p, pusher := d.block("blpop l 30"), d.dial()
	open(t, store).dial().expect("rpush l a => :1")
	store.failWrite(kverr.Unavailable)
	pusher.expect("rpush l b => -UNAVAILABLE…")
	p.requireNext("*[$l $a]")

	peers := make([]*peer, maxWaitersPerAttempt+1)
	for i := range peers {
		peers[i] = d.dial()
		peers[i].send([]string{"blpop", "many", "30"})
	}
	d.awaitWaiters(maxWaitersPerAttempt + 1)
	require.Equal(t, fmt.Sprint(":", len(peers)), pusher.do(numbered("rpush many", len(peers), "job")...))
	for _, p := range peers {
		p.requireNext("*[$many $job]")
	}
}

// The commit of a pop that has not waited outlasts the command's time, and then meets a conflict.
func TestRacePopRepeatsAfterALateConflict(t *testing.T) {
	d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.commandTimeout = time.Second })
	p, other := d.dial(), open(t, d.store, unhurried).dial()
	other.expect("rpush l a b => :2")
	writing, release := d.store.holdWrite()
	release = sync.OnceFunc(release)
	defer release()
	p.send([]string{"blpop", "l", "30"})
	<-writing
	d.awaitJobs("l", 0)
	other.expect("lpop l => $a")
	release()
	p.requireNext("*[$l $b]")
}
