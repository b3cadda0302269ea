package redis

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// partitioned shows a memory as many partitions, and serves their transactions one at a time.
type partitioned struct {
	*memory
	turn sync.Mutex
}

func (p *partitioned) Table() *ring.Table {
	t := p.memory.Table()
	t.Partitions = slices.Repeat(t.Partitions, 256)
	return t
}

func (p *partitioned) Atomic(
	ctx context.Context, ops []client.Op, options ...client.Option,
) ([]client.OpResult, error) {
	p.turn.Lock()
	defer p.turn.Unlock()
	return p.memory.Atomic(ctx, ops, options...)
}

// transact sends one command, or several with semicolons as a MULTI, and returns the last answer.
func (p *peer) transact(commands string) (answer string) {
	if strings.Contains(commands, ";") {
		commands = "multi;" + commands + ";exec"
	}
	for command := range strings.SplitSeq(commands, ";") {
		answer = p.do(strings.Fields(command)...)
	}
	return answer
}

// commandRace is a command, and a concurrent one at another gateway. inspect reads what they leave.
type commandRace struct{ setup, command, concurrent, inspect string }

// run returns all answers. The concurrent command runs before the command's call of the cluster with this number, or
// at the end if there are fewer calls.
func (r commandRace) run(t *testing.T, call int64) (answers [3]string, overlapped bool) {
	store, trees := newMemory(), func(_ *core.Config, c *Config) { c.pageBytes = 64 }
	d := open(t, store, trees, unhurried, func(c *core.Config, _ *Config) { c.Client = &partitioned{memory: store} })
	require.NotEqual(t, partitionOf(d.Client.Table(), "a"), partitionOf(d.Client.Table(), "b"))
	second := open(t, store, trees, unhurried)
	p, other, answered := d.dial(), second.dial(), make(chan string, 1)
	require.NotContains(t, other.transact(r.setup), "-")
	require.Equal(t, strings.HasSuffix(t.Name(), "tree"), store.ofTrees() > 0)
	concurrent := sync.OnceFunc(func() {
		store.intercept(nil)
		answered <- other.transact(r.concurrent)
		_, err := second.sweeper.Sweep(t.Context(), "")
		assert.NoError(t, err)
	})
	var calls atomic.Int64
	store.intercept(func(ctx context.Context, _ []client.Op) error {
		if _, ofCommand := ctx.Deadline(); ofCommand && calls.Add(1) == call {
			concurrent()
		}
		return nil
	})
	answer := p.transact(r.command)
	concurrent()
	return [3]string{answer, <-answered, p.transact(r.inspect)}, calls.Load() >= call
}

func TestRaceCommandsHaveASerialOrder(t *testing.T) {
	const getBoth = "return{redis.call('get','a'),redis.call('get','b')}"
	const copyAToB = "redis.call('set','b',redis.call('get','a'))"
	longList := strings.Join(numbered("rpush a", 100, "element#"), " ")
	for name, r := range map[string]commandRace{
		"changed key":     {"set a 1", "append a x", "append a y", "get a"},
		"created key":     {"ping", "setnx a 1", "setnx a 2", "get a"},
		"deleted key":     {"set a 1", "set a 2 xx", "del a", "get a"},
		"expiry":          {"set a 1 ex 1000", "persist a", "append a x", "get a"},
		"several deletes": {"set a 1", "del a b", "rename a b", "mget a b"},
		"several reads":   {"mset a 1 b 1", "mget a b", "mset a 2 b 2", "ping"},
		"one pop":         {"rpush a x", "lmove a b left left", "lpop a", "llen b"},
		"declared reads":  {"mset a 1 b 1", "eval " + getBoth + " 2 a b", "mset a 2 b 2", "ping"},
		"other reads":     {"mset a 1 b 1", "eval " + getBoth + " 0", "mset a 2 b 2", "ping"},
		"script error": {"mset a 1 b 1", "eval assert(redis.call('get','a')==redis.call('get','b')) 0",
			"mset a 2 b 2", "ping"},
		"write skew":    {"set a 1", "eval " + copyAToB + " 0", "set a 2; get b", "get b"},
		"absent key":    {"ping", "exists a; set b 1", "set a 1; get b", "ping"},
		"message":       {"set a 1", "append a x; publish c m", "append a y", "get a"},
		"empty result":  {"ping", "sinterstore a none; set b 1", "set a 1; get b", "get a"},
		"cached count":  {"pfadd a x", "pfcount a", "pfadd a y", "pfcount a"},
		"changed tree":  {longList, "lrange a 0 -1", "lset a 0 x; lset a 99 y", "ping"},
		"deleted tree":  {longList, "lrange a 0 -1", "del a", "ping"},
		"replaced tree": {longList, "lset a 9 x", "del a; " + longList, "lrange a 0 -1"},
		"renamed tree":  {longList, "rename a b; lindex b 9", "lset a 9 x", "lrange b 0 -1"},
		"refused write": {
			"setrange a 1048575 x", "eval redis.call('set','b',type(redis.pcall('append','a','x'))) 0", "set a 1; get b",
			"mget a b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			before, _ := r.run(t, 1)
			after, _ := r.run(t, math.MaxInt64)
			for call, overlapped := int64(2), true; overlapped; call++ {
				var got [3]string
				got, overlapped = r.run(t, call)
				require.Contains(t, [][3]string{before, after}, got, "before call %d", call)
			}
		})
	}
}

func TestRaceWatchFailsOnlyItsOwnTransaction(t *testing.T) {
	d := open(t, newMemory(), unhurried)
	first, before, p, behind := d.dial(), d.dial(), d.dial(), d.dial()
	p.expect("watch w => +OK")
	first.expect("set w 1 => +OK")
	p.expect("watch w => +OK")
	p.expect("append k a => :1", "multi => +OK", "append k x => +QUEUED", "exec => *nil", "append k b => :2")

	p.expect("watch w => +OK", "multi => +OK", "append k x => +QUEUED")
	first.expect("set w 2 => +OK")
	writing, release := d.store.holdWrite()
	peers := []*peer{first, before, p, behind}
	for i, command := range []string{"append k c", "append k d", "exec", "append k e"} {
		peers[i].send(strings.Fields(command))
		<-writing
		d.awaitJobs("k", i+1)
	}
	release()
	for i, want := range []string{":3", ":4", "*nil", ":5"} {
		peers[i].requireNext(want)
	}
	p.expect("get k => $abcde")
}

func TestRaceWatchedKeyChangesDuringExec(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	for _, command := range []string{"set k 1", "append w x", "get w"} {
		p.expect("watch w => +OK")
		d.store.once(func(ops []client.Op) bool { return ops[0].Kind != client.OpGet }, func() { d.store.set(t, "w", "1") })
		p.expect("multi => +OK", command+" => +QUEUED", "exec => *nil", "mget k w => *[$nil $1]")
	}
	p.expect("watch w => +OK")
	d.store.set(t, "w", "2")
	d.store.once(anyWrite, func() { t.Error("the read has already shown the change") })
	p.expect("multi => +OK", "append w x => +QUEUED", "exec => *nil")
}

// A bulk task replaces the conditions on absent keys with guards, which must neither replace nor yield to a WATCH.
func TestRaceWatchOfAKeyThatABulkTaskGuards(t *testing.T) {
	const script = "local n = 0 for i = 1, 2100 do n = n + redis.call('exists', i) end redis.call('del', 'done') return n"
	for name, c := range map[string]struct{ beforeExec, beforeCommit, want string }{
		"no change":                       {"ping", "ping", "*[:0]"},
		"the watched key has existed":     {"set 90 x; del 90", "ping", "*nil"},
		"the watched key appears":         {"ping", "set 90 x", "*nil"},
		"an unwatched absent key appears": {"ping", "set 2000 x", "*[:1]"},
	} {
		t.Run(name, func(t *testing.T) {
			store := newMemory()
			p, other := open(t, store, unhurried).dial(), open(t, store).dial()
			p.expect("set done 1 => +OK")
			require.Equal(t, "+OK", p.do(numbered("watch", 100, "#")...))
			other.transact(c.beforeExec)
			beforeCommit(store, func() { other.transact(c.beforeCommit) })
			p.expect("multi => +OK")
			require.Equal(t, "+QUEUED", p.do("eval", script, "0"))
			p.expect("exec => " + c.want)
		})
	}
}

const countManyKeys = "local n = 0 for i = 1, 2100 do n = n + redis.call('exists', i) end return n"

// The last try of this task reads nothing, because the earlier ones have read all its keys.
func TestRaceBulkReadSeesOneMoment(t *testing.T) {
	store := newMemory()
	p, other := open(t, store, unhurried).dial(), open(t, store).dial()
	p.expect("set 1 x => +OK")
	store.once(func(ops []client.Op) bool { return string(ops[len(ops)-1].Key) == "2100" }, func() {
		other.expect("rename 1 2100 => +OK")
	})
	require.Equal(t, ":1", p.do("eval_ro", countManyKeys, "0"))
	p.expect("exists 2100 => :1")
}

// loseLastChange replaces the newest change with a gap in the history, and forgets all deletes.
func (m *memory) loseLastChange() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes, m.failedOver = m.changes[:len(m.changes)-1], m.version
	m.announce(&client.Change{Kind: client.ChangeReset, Item: client.Item{Version: m.version}})
}

func TestRaceLostHistoryHidesNoWrite(t *testing.T) {
	store := newMemory()
	p, other := open(t, store).dial(), open(t, store).dial()
	p.expect("watch k => +OK")
	other.transact("set k 1; del k")
	store.loseLastChange()
	p.expect("multi => +OK", "set k 1 => +QUEUED", "exec => *nil", "rpush queue old => :1")

	store.once(anyWrite, func() {
		other.expect("rpush queue new => :2")
		store.loseLastChange()
	})
	p.expect("flushdb => +OK", "llen queue => :0")
}

func TestRaceRoundWithAnUnknownOutcomeRunsOnce(t *testing.T) {
	d := open(t, newMemory(), unhurried)
	peers := []*peer{d.dial(), d.dial(), d.dial()}
	writing, release := d.store.holdWrite()
	for i, p := range peers {
		p.send([]string{"rpush", "l", "job"})
		<-writing
		d.awaitJobs("l", i+1)
	}
	d.store.failWrite(kverr.OutcomeUnknown)
	release()
	for i, want := range []string{":1", "-UNCERTAIN…", "-UNCERTAIN…"} {
		peers[i].requireNext(want)
	}
}

// failWrite fails the next write.
func (m *memory) failWrite(code kverr.Code) {
	m.intercept(func(_ context.Context, ops []client.Op) error {
		if !anyWrite(ops) {
			return nil
		}
		m.intercept(nil)
		return kverr.New(code, "failover")
	})
}

func TestRaceJobTimesOutAsItsRoundBegins(t *testing.T) {
	turns := &keyScheduler{roundsByKey: map[string][]*round{}}
	join := func() (*round, *job) {
		j := &job{tasks: []*task{{}}, keys: []string{"k"}}
		r, _ := turns.joinRound(j)
		return r, j
	}
	running, _ := join()
	next, late := join()
	require.True(t, turns.leaveRound(join()))
	turns.finishRound(running)
	require.False(t, turns.leaveRound(next, late))
	require.Len(t, next.jobs, 1)
}

func TestRaceImportRenewsATreeThatIsBeingSwept(t *testing.T) {
	for _, pages := range []uint64{2, 40} {
		d, name := open(t, newMemory()), tree.NewName("k")
		lease := func(left time.Duration) {
			d.store.set(t, name.AnchorKey(),
				string(tree.Anchor{Stamp: 1, ProtectedUntil: time.Now().Add(left).UnixMilli(), Key: "k"}.Encode()))
		}
		for number := range pages {
			d.store.set(t, name.PageKey(number+1), "page")
		}
		lease(-time.Hour)
		d.store.once(anyWrite, func() { lease(time.Hour) })
		_, err := d.sweeper.Sweep(t.Context(), "")
		require.NoError(t, err)
		require.EqualValues(t, pages+1, d.store.ofTrees())
	}
}

func TestRaceFeedFailsDuringSubscribe(t *testing.T) {
	d := open(t, newMemory(), unhurried)
	d.store.once(func(ops []client.Op) bool { return string(ops[0].Key) == layout.MessagesKey }, func() {
		d.store.mu.Lock()
		d.store.announce(&client.Change{Kind: client.ChangeReset})
		d.store.mu.Unlock()
		await.Until(t, "the feed fails", func() bool { return d.broker.Stats().Subscribers == 0 })
	})
	p := d.dial()
	p.expect("subscribe c => -UNAVAILABLE…")
	p.requireClosed()
}

func TestRaceSweeperTakesStagedPagesBeforeTheCommit(t *testing.T) {
	store := newMemory()
	for _, want := range []error{nil, client.ErrPreconditionFailed} {
		store.set(t, "mark", "lease")
		commit := pageWrites{writes: []tree.Write{{Key: "mark", Delete: true, IfVersion: store.stored(t, "mark").Version}}}
		if want != nil {
			store.set(t, "mark", "")
		}
		_, err := store.Atomic(t.Context(), commit.appendOps(nil))
		require.ErrorIs(t, err, want)
	}
}

func TestRaceBulkReadLacksMemory(t *testing.T) {
	d := open(t, newMemory(), unhurried)
	d.store.set(t, "2100", "x")
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if string(ops[len(ops)-1].Key) != "2100" {
			return nil
		}
		d.store.intercept(nil)
		return core.ErrNoMemory
	})
	require.Equal(t, ":1", d.dial().do("eval_ro", countManyKeys, "0"))
}

// A command that overlaps the first one has 50 ms to show itself.
func TestRaceCommandWaitsForTheEarlierOnesOfItsConnection(t *testing.T) {
	for _, keyOrder := range []bool{false, true} {
		for _, second := range []string{"llen l => :1", "exists other l => :1", "blpop l 0.01 => *[$l $a]", "dbsize => :1"} {
			d := open(t, newMemory(), unhurried, func(_ *core.Config, c *Config) { c.KeyOrder = keyOrder })
			d.store.once(anyWrite, func() { <-time.After(50 * time.Millisecond) })
			d.dial().expect("rpush l a => :1", second)
		}
	}
}

func TestRaceFailoverBetweenThePiecesOfADelete(t *testing.T) {
	d := open(t, newMemory(), unhurried)
	d.store.set(t, "0", "x")
	d.store.set(t, "10499", "x")
	d.store.once(anyWrite, func() { d.store.failWrite(kverr.Unavailable) })
	p := d.dial()
	p.requireAnswer("-UNCERTAIN only some keys…", p.do(numbered("del", 10_500, "#")...))
}

// The message is published at the last moment at which it still precedes the reply.
func TestRaceEachReplyFollowsEarlierMessages(t *testing.T) {
	store := newMemory()
	p, other := open(t, store, unhurried).dial(), open(t, store, unhurried).dial()
	p.expect("subscribe c => …")
	for range 2 {
		store.once(func(ops []client.Op) bool { return string(ops[0].Key) == layout.MessagesKey }, func() {
			other.expect("publish c m => :0")
		})
		p.expect("ping => *[$message $c $m]")
		p.requireNext("*[$pong $]")
	}
}

func TestRaceAnotherGatewayChangesACachedPage(t *testing.T) {
	store := newMemory()
	p, other := open(t, store, smallPages).dial(), open(t, store, smallPages).dial()
	require.Equal(t, ":100", p.do(numbered("rpush l", 100, "element#")...))
	other.expect("lset l 50 new => +OK")
	p.expect("lindex l 50 => $new")
}
