package redis

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// block returns a new client that waits in a command.
func (d *testFrontend) block(command string) *peer {
	d.t.Helper()
	p, before := d.dial(), d.waiters.Len()
	p.send(strings.Fields(command))
	d.awaitWaiters(before + 1)
	return p
}

func (d *testFrontend) awaitWaiters(n int64) {
	d.t.Helper()
	await.Until(d.t, fmt.Sprint(n, " waiters"), func() bool { return d.waiters.Len() == n })
}

func (p *peer) requireNext(want string) {
	p.t.Helper()
	p.requireAnswer(want, p.read().String())
}

func TestEachBlockingCommandIsServedFromBothGateways(t *testing.T) {
	store := newMemory()
	d := open(t, store)
	for _, writer := range []*peer{d.dial(), open(t, store).dial()} {
		for _, c := range []struct{ wait, write, want string }{
			{"blpop none l 0", "rpush l a b", "*[$l $a]"},
			{"brpop l 0", "rpush l a b", "*[$l $b]"},
			{"brpoplpush l other 0", "rpush l a", "$a"},
			{"blmove l text left left 0", "rpush l a", "-WRONGTYPE…"},
			{"blmpop 0 2 none l left count 2", "rpush l a b c", "*[$l *[$a $b]]"},
			{"bzpopmin z 0", "zadd z 1 a 2 b", "*[$z $a $1]"},
			{"bzpopmax text2 z 0", "zadd z 1 a 2 b", "*[$z $b $2]"},
			{"bzmpop 0 1 z max", "zadd z 1 a", "*[$z *[*[$a $1]]]"},
			{"xread block 0 streams x $", "xadd x 2-0 f new", "*[*[$x *[*[$2-0 *[$f $new]]]]]"},
			{"xreadgroup group g c block 0 streams x >", "xadd x 2-0 f new", "*[*[$x *[*[$2-0 *[$f $new]]]]]"},
			{"xreadgroup group g c block 0 streams x >", "del x", "-UNBLOCKED…"},
			{"xreadgroup group g c block 0 streams x >", "xgroup destroy x g", "-NOGROUP…"},
		} {
			writer.expect("flushall => +OK", "set text 1 => +OK", "xadd x 1-0 f old => …", "xgroup create x g $ => +OK")
			p := d.block(c.wait)
			writer.expect("set text2 1 => +OK")
			writer.expect(c.write + " => …")
			p.requireNext(c.want)
			p.expect("ping => +PONG")
		}
	}
}

func TestWaitersGoInOrderAndBeforeNewerPops(t *testing.T) {
	d := open(t, newMemory())
	mover, second, third := d.block("blmove l next left left 0"), d.block("blpop l 0"), d.block("blpop next 0")
	before := d.store.writeCount()
	d.dial().expect("multi => +OK", "rpush l undone => …", "del l => …", "exec => …", "rpush l a b c => :3", "lpop l => $c")
	mover.requireNext("$a")
	second.requireNext("*[$l $b]")
	third.requireNext("*[$next $a]")
	require.Equal(t, before+1, d.store.writeCount())
}

func TestWaiterCausesNoRequests(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("xgroup create x g $ mkstream => +OK")
	before := d.store.counts()
	p.expect("brpop l 0.3 => *nil", "xreadgroup group g c block 300 streams x > => *nil", "multi => +OK", "brpop l 0 => …", "exec => *[*nil]")
	after := d.store.counts()
	require.LessOrEqual(t, after[0]-before[0], 5, "one read for each command, and one for each new watch")
	require.Equal(t, before[1], after[1])
}

func TestWaiterStaysThroughFailures(t *testing.T) {
	store := newMemory()
	d := open(t, store)
	var failures atomic.Int64
	failures.Store(3)
	store.intercept(func(_ context.Context, ops []client.Op) error {
		if ops[0].Kind != client.OpPut && failures.Add(-1) >= 0 {
			return kverr.New(kverr.Unavailable, "failover")
		}
		return nil
	})
	p := d.block("brpop l 0")
	failures.Store(3)
	store.set(t, "l", "*1\r\n$1\r\na\r\n", client.WithAttributes(client.Attributes{ContentType: "application/vnd.kring.list"}))
	p.requireNext("*[$l $a]")
	require.Negative(t, failures.Load())
}

func TestPopOutlastsTheTimeOfACommand(t *testing.T) {
	d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.commandTimeout = time.Second })
	p, pusher := d.block("brpop l 0"), d.dial()
	_, release := d.store.holdWrite()
	pusher.expect("rpush l a b => -UNCERTAIN…")
	release()
	p.requireNext("*[$l $b]")
	p.expect("llen l => :1")
}

func TestElementOfAClientThatHasLeftReturns(t *testing.T) {
	d := open(t, newMemory())
	early, late, pusher := d.block("blpop l 0"), d.block("blmpop 0 1 l left count 2"), d.dial()
	require.NoError(t, early.Close())
	d.awaitWaiters(1)
	writing, release := d.store.holdWrite()
	pusher.send(strings.Fields("rpush l a b c"))
	<-writing
	require.NoError(t, late.Close())
	await.Until(t, "the gateway to see the end", func() bool { return d.waiters.LeavingCount("l") == 1 })
	release()
	pusher.requireNext(":3")
	await.Until(t, "the elements to return", func() bool { return pusher.do("lrange", "l", "0", "-1") == "*[$a $b $c]" })
}

func TestWaiterThatCannotBeServedFailsNoPush(t *testing.T) {
	d := open(t, newMemory())
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		for _, op := range ops {
			if string(op.Key) == "full" && writes(op) {
				return kverr.New(kverr.DiskFull, "why")
			}
		}
		return nil
	})
	bad, good := d.block("brpoplpush l full 0"), d.block("brpop l 0")
	d.dial().expect("rpush l a => :1")
	bad.requireNext("-OOM why")
	good.requireNext("*[$l $a]")
}

func TestShutdownDisconnectsWaiters(t *testing.T) {
	d := open(t, newMemory())
	plain, piped := d.block("brpop l 0"), d.dial()
	piped.send([]string{"brpop", "l", "0"}, []string{"set", "behind", "1"})
	d.awaitWaiters(2)
	require.Contains(t, d.dial().do("client", "list"), "flags=b db=0 sub=0 psub=0 ssub=0 multi=-1")
	d.stop()
	plain.requireClosed()
	piped.requireClosed()
	require.Zero(t, d.store.writeCount())
}

func TestEachElementReachesOneConsumer(t *testing.T) {
	const producers, each = 4, 150
	store := newMemory()
	frontends := []*testFrontend{open(t, store, smallPages), open(t, store, smallPages)}
	var got sync.Map
	var taken, doubled atomic.Int64
	var group sync.WaitGroup
	for i := range producers {
		producer, consumer := frontends[i%2].dial(), frontends[i/2].dial()
		group.Go(func() {
			for n := range each {
				producer.do("lpush", "q"+strconv.Itoa(n%2), fmt.Sprint("a job with the number ", i*each+n))
			}
		})
		group.Go(func() {
			for taken.Load() < producers*each {
				if answer := consumer.do("brpop", "q0", "q1", "0.01"); answer != "*nil" {
					if _, seen := got.LoadOrStore(answer, true); seen || answer[0] == '-' {
						doubled.Add(1)
					}
					taken.Add(1)
				}
			}
		})
	}
	group.Wait()
	require.Equal(t, []int64{producers * each, 0}, []int64{taken.Load(), doubled.Load()})
	frontends[0].awaitPages(0)
}
