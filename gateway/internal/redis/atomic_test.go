package redis

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// once runs f before the first call to the store for which when is true.
func (m *memory) once(when func(ops []client.Op) bool, f func()) {
	var done atomic.Bool
	m.intercept(func(_ context.Context, ops []client.Op) error {
		if when(ops) && !done.Swap(true) {
			f()
		}
		return nil
	})
}

func anyWrite(ops []client.Op) bool { return slices.ContainsFunc(ops, writes) }

func (m *memory) set(t *testing.T, key, value string, options ...client.Option) {
	if _, err := m.Put(t.Context(), []byte(key), []byte(value), options...); err != nil {
		t.Error(err)
	}
}

func TestPipelineIsOneWrite(t *testing.T) {
	d := open(t, newMemory())
	d.dial().expect("set a 1 => +OK", "lpush a x => -WRONGTYPE…", "incr a => :2", "nonsense => -ERR unknown command…", "select 1 => +OK",
		"multi => +OK", "hset h f v => +QUEUED", "rename h a => +QUEUED", "exec => *[:1 +OK]", "hget a f => $v", "ping => +PONG")
	require.Equal(t, 1, d.store.writeCount())
}

func TestConflictRunsTheCommandAgain(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	d.store.once(anyWrite, func() { d.store.set(t, "a", "other") })
	p.expect("append a ! => :6", "get a => $other!")
	require.EqualValues(t, 1, min(d.store.reservations.Load(), 1), "the second try reserves the key")

	// A key that a script only reads is a condition too.
	d.store.once(anyWrite, func() { d.store.set(t, "a", "newer") })
	require.Equal(t, "+OK", p.do("eval", "return redis.call('set', 'copy', redis.call('get', 'a'))", "0"))
	p.expect("get copy => $newer")
}

func TestReadsOfTwoMomentsAreConfirmed(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("mset a 1 b 1 => +OK")
	d.store.once(func(ops []client.Op) bool { return string(ops[0].Key) == "b" }, func() {
		d.store.set(t, "a", "2")
		d.store.set(t, "b", "2")
	})
	require.Equal(t, "$same", p.do("eval_ro", "assert(redis.call('get', 'a') == redis.call('get', 'b')) return 'same'", "0"))
}

func TestWatch(t *testing.T) {
	d := open(t, newMemory())
	p, other := d.dial(), d.dial()
	for _, c := range []struct {
		name      string
		meanwhile []string
		want      string
	}{
		{"unchanged", []string{"set unrelated 1 => +OK"}, "*[+OK]"},
		{"changed", []string{"set present 1 => +OK"}, "*nil"},
		{"created and deleted", []string{"set absent 1 => +OK", "del absent => :1"}, "*nil"},
		{"created and deleted in one transaction", []string{"multi => +OK", "incr absent => …", "del absent => …", "exec => *[:1 :1]"}, "*nil"},
		{"an empty result", []string{"sinterstore absent none => :0"}, "*[+OK]"},
	} {
		p.expect("del result => …", "set present 1 => +OK", "watch present absent => +OK")
		if strings.Contains(c.name, "transaction") {
			other.expect(c.meanwhile...)
		} else {
			for _, line := range c.meanwhile {
				other.expect(line)
			}
		}
		p.expect("multi => +OK", "set result 1 => +QUEUED", "exec => "+c.want)
		require.Equal(t, c.want != "*nil", p.do("exists", "result") == ":1", c.name)
	}

	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if !anyWrite(ops) {
			return kverr.New(kverr.Unavailable, "offline")
		}
		return nil
	})
	p.expect("watch present => -UNAVAILABLE offline", "multi => +OK", "set present unguarded => +QUEUED", "exec => *nil")
}

func TestWatchOfAnAbsentKeySurvivesAFailover(t *testing.T) {
	d := open(t, newMemory())
	p, other := d.dial(), d.dial()
	for _, existed := range []bool{false, true} {
		p.expect("del job => …", "watch job => +OK")
		other.expect("set unrelated 1 => +OK")
		if existed {
			other.expect("set job 1 => +OK")
			other.expect("del job => :1")
		}
		d.store.mu.Lock()
		d.store.failedOver = d.store.version
		d.store.mu.Unlock()
		p.expect("multi => +OK", "set job 1 => +QUEUED", "exec => "+map[bool]string{false: "*[+OK]", true: "*nil"}[existed])
	}
}

// awaitJobs waits until so many jobs have the turn of a key, or wait for it.
func (d *testFrontend) awaitJobs(key string, n int) {
	await.Until(d.t, "the command to wait", func() bool {
		d.scheduler.mu.Lock()
		defer d.scheduler.mu.Unlock()
		jobs := 0
		for _, r := range d.scheduler.roundsByKey[key] {
			jobs += len(r.jobs)
		}
		return jobs == n
	})
}

// holdWrite makes the next write wait. started is closed when it does.
func (m *memory) holdWrite() (started <-chan struct{}, release func()) {
	writing, released := make(chan struct{}), make(chan struct{})
	m.once(anyWrite, func() {
		close(writing)
		<-released
	})
	return writing, func() { close(released) }
}

func TestJobsWithAnyCommonKeyShareOneWrite(t *testing.T) {
	d := open(t, newMemory())
	writing, release := d.store.holdWrite()
	var peers []*peer
	for i := range 10 {
		p := d.dial()
		p.send([]string{"eval", "redis.call('set', KEYS[1], 1) return redis.call('incr', KEYS[2])", "2", "own" + strconv.Itoa(i), "shared"})
		<-writing
		d.awaitJobs("shared", i+1)
		peers = append(peers, p)
	}
	d.dial().expect("set unrelated 1 => +OK")
	release()
	for i, p := range peers {
		require.Equal(t, ":"+strconv.Itoa(i+1), p.read().String())
	}
	require.Equal(t, 3, d.store.writeCount())
}

func TestJobThatFailsInARoundFailsAlone(t *testing.T) {
	d := open(t, newMemory())
	first, bad, good := d.dial(), d.dial(), d.dial()
	writing, release := d.store.holdWrite()
	first.send([]string{"append", "shared", "a"})
	<-writing
	bad.send([]string{"mset", "shared", "b", "full", "b"})
	d.awaitJobs("shared", 2)
	good.send([]string{"append", "shared", "c"})
	d.awaitJobs("shared", 3)
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if slices.ContainsFunc(ops, func(op client.Op) bool { return string(op.Key) == "full" }) {
			return kverr.New(kverr.DiskFull, "why")
		}
		return nil
	})
	release()
	require.Equal(t, []string{":1", "-OOM why", ":2"}, []string{first.read().String(), bad.read().String(), good.read().String()})
}

func TestUndeclaredKeysAreReadTogether(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	require.Equal(t, "+OK", p.do(numbered("mset", 1000, "job:#", "lock:#", "lock:#", "1")...))
	before := d.store.counts()
	require.Equal(t, ":1000", p.do("eval", `local n = 0
		for i = 0, 999 do n = n + redis.call('del', redis.call('get', 'job:' .. i) or 'none') end return n`, "0"))
	require.Less(t, d.store.counts()[0]-before[0], 8, "reads")
	p.expect("dbsize => :1000")
}

func TestWaitingCommandsShareOneWrite(t *testing.T) {
	d := open(t, newMemory())
	peers := make([]*peer, 20)
	writing, release := make(chan struct{}), make(chan struct{})
	d.store.once(anyWrite, func() {
		close(writing)
		<-release
	})
	for i := range peers {
		peers[i] = d.dial()
	}
	for i, p := range peers {
		p.send([]string{"hincrby", "h", "n", "1"})
		<-writing
		d.awaitJobs("h", i+1)
	}
	close(release)
	for i, p := range peers {
		require.Equal(t, ":"+strconv.Itoa(i+1), p.read().String())
	}
	require.Equal(t, 2, d.store.writeCount())
}

// TestTransfersThroughTwoGateways has overlapping keys in every order, so a deadlock or a lost update would show.
func TestTransfersThroughTwoGateways(t *testing.T) {
	store := newMemory()
	frontends := []*testFrontend{open(t, store), open(t, store, func(_ *core.Config, c *Config) { c.KeyOrder = true })}
	var group sync.WaitGroup
	var counted atomic.Int64
	for i := range 8 {
		p := frontends[i%2].dial()
		group.Go(func() {
			for n := range 100 {
				from, to := strconv.Itoa((i+n)%4), strconv.Itoa((i+2*n+1)%4)
				p.send([]string{"multi"}, []string{"decrby", from, "3"}, []string{"incrby", to, "3"}, []string{"exec"}, []string{"incr", "n"})
				var last reply
				for range 5 {
					last = p.read()
				}
				if last.kind == ':' {
					counted.Add(1)
				}
			}
		})
	}
	group.Wait()
	p := frontends[0].dial()
	require.Equal(t, ":0", p.do("eval", "local s = 0 for i = 0, 3 do s = s + redis.call('get', i) end return s", "0"))
	require.Positive(t, counted.Load())
	p.expect("get n => $" + strconv.FormatInt(counted.Load(), 10))
}

func TestFailuresOfTheCluster(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	fail := func(code kverr.Code) {
		d.store.intercept(func(_ context.Context, ops []client.Op) error {
			if slices.ContainsFunc(ops, func(op client.Op) bool { return string(op.Key) == "bad" || string(op.Key) == layout.MessagesKey }) {
				return kverr.New(code, "why")
			}
			return nil
		})
	}
	fail(kverr.Unavailable)
	p.expect("incr a => :1", "set bad 1 => -UNAVAILABLE why", "incr a => :2", "publish c m => -UNAVAILABLE why")
	require.Equal(t, "-UNAVAILABLE why", p.do("eval", "redis.call('incr', 'a') pcall(redis.call, 'get', 'bad') return 1", "0"))
	p.expect("multi => +OK", "incr b => +QUEUED", "publish c m => +QUEUED", "exec => -UNAVAILABLE why")
	p.expect("mget a b => *[$2 $nil]")
	fail(kverr.DiskFull)
	p.expect("set bad 1 => -OOM why")
	fail(kverr.OutcomeUnknown)
	p.expect("get bad => -UNAVAILABLE why")
	p.expect("set a 3 => -UNCERTAIN why", "set bad 1 => -UNCERTAIN why")
}

func TestShutdownAnswersStartedCommands(t *testing.T) {
	d := open(t, newMemory())
	busy, idle := d.dial(), d.dial()
	idle.expect("ping => +PONG")
	writing, stopped := make(chan struct{}), make(chan struct{})
	d.store.once(anyWrite, func() {
		close(writing)
		<-stopped
	})
	busy.send([]string{"incr", "n"})
	<-writing
	go func() {
		idle.requireClosed()
		close(stopped)
	}()
	d.stop()
	require.Equal(t, ":1", busy.read().String())
	busy.requireClosed()
}
