package redis

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// TestAblations runs one load for each tactic against conflicts, with the tactic and without it. A tactic stays only if it saves at
// least a quarter of the requests. The loads remove the tactics themselves, so the code under test has no switch for them.
func TestAblations(t *testing.T) {
	slowtest.Mark(t)
	for _, a := range []struct {
		tactic string
		load   func(c *contest, with bool)
	}{
		{"rounds", clientsOfOneKey},
		{"reservations", func(c *contest, with bool) { c.grants = with; writerOfABusyKey(c) }},
		{"hot keys", func(c *contest, with bool) {
			if !with {
				c.frontend.hotKeys.lifetime = -time.Hour
			}
			writerOfABusyKey(c)
		}},
		{"learned pages", readerOfABusyTree},
		{"pages of the last commit", gatewaysOfOneQueue},
		{"guessed keys", scriptWithUndeclaredKeys},
		{"halving", pipelineOfBusyKeys},
	} {
		t.Run(a.tactic, func(t *testing.T) {
			var requests, conflicts [2]int
			for i, with := range []bool{true, false} {
				c := newContest(t)
				a.load(c, with)
				requests[i], conflicts[i] = int(c.requests.Load()), int(testutil.ToFloat64(c.frontend.metrics.conflicts))
			}
			t.Logf("with and without: %v requests, %v conflicts", requests, conflicts)
			require.LessOrEqual(t, 4*requests[0], 3*requests[1], "requests")
			require.LessOrEqual(t, conflicts[0], conflicts[1], "conflicts")
		})
	}
}

// clientsOfOneKey lets 20 clients append to a key while the first write is in progress. Without rounds, they take no turn.
func clientsOfOneKey(c *contest, with bool) {
	const clients = 20
	var begun atomic.Int64
	writing, released := make(chan struct{}, clients), make(chan struct{})
	c.competingWriter = func(commit bool) {
		if commit && begun.Add(1) <= clients {
			writing <- struct{}{}
			<-released
		}
	}
	jobs := make([]*job, clients)
	var group sync.WaitGroup
	for i := range jobs {
		j := &job{tasks: []*task{c.task("append", "k", "x")}, deadline: time.Now().Add(time.Hour)}
		jobs[i] = j
		if with {
			group.Go(func() { j.err = c.frontend.executeTasks(j.tasks) })
			c.frontend.awaitJobs("k", i+1)
		} else {
			group.Go(func() { c.frontend.runRound([]*job{j}) })
			<-writing
		}
	}
	close(released)
	group.Wait()
	for _, j := range jobs {
		require.NoError(c.t, j.err)
	}
	c.other.expect("strlen k => :20")
}

// writerOfABusyKey appends to a key 40 times. Another gateway tries to write the key before three of four commits.
func writerOfABusyKey(c *contest) {
	c.competingWriter = func(commit bool) {
		if commit && c.random.IntN(4) > 0 {
			c.overwrite("k")
		}
	}
	for range 40 {
		c.run(c.task("append", "k", "x"))
	}
}

// readerOfABusyTree reads two fields 10 times, with a token that may not reserve. Another gateway changes the fields before one of
// four requests.
func readerOfABusyTree(c *contest, with bool) {
	require.Equal(c.t, ":500", c.other.do(numbered("hset h", 500, "f#", "000")...))
	c.competingWriter = func(bool) {
		if c.random.IntN(4) == 0 {
			c.other.expect(fmt.Sprintf("hset h f1 %03d f499 %03[1]d => :0", c.random.IntN(1000)))
		}
	}
	for range 10 {
		t := c.task("hmget", "h", "f1", "f499")
		t.keyAccesses[0].access |= noWriteRight
		if !with {
			beforeSteps(t, func(at *attempt) { at.hints.pageBytes = math.MaxInt / 2 }) // leaves no room for a page
		}
		both := c.run(t).Items
		require.Equal(c.t, both[0], both[1])
	}
}

// gatewaysOfOneQueue lets two gateways take turns in moving the elements of a list from its front to its end.
func gatewaysOfOneQueue(c *contest, with bool) {
	require.Equal(c.t, ":500", c.other.do(numbered("rpush q", 500, "job #")...))
	c.frontend.hotKeys.add("q")
	for i := range 40 {
		c.other.expect("lmove q q left right => $job…")
		if !with {
			c.frontend.pageCache.writtenByTag = nil
		}
		require.Equal(c.t, "job "+strconv.Itoa(2*i+1), c.run(c.task("lmove", "q", "q", "left", "right")).Text)
	}
}

// scriptWithUndeclaredKeys reads 100 keys that it has not declared. One of them exists. They share a hash tag, as those of BullMQ do.
// Without a tag, guesses save few requests, but the requests run concurrently.
func scriptWithUndeclaredKeys(c *contest, with bool) {
	c.overwrite("{q}50")
	t := c.task("eval", "local n = 0 for i = 1, 100 do n = n + redis.call('exists', '{q}' .. i) end return n", "0")
	if !with {
		beforeSteps(t, func(at *attempt) { at.speculativePassesLeft = 0 })
	}
	require.EqualValues(c.t, 1, c.run(t).Int)
}

// pipelineOfBusyKeys sends a pipeline that appends to 128 keys. Other gateways try to write four of them before each commit. Without
// halving, the whole pipeline runs again until it commits.
func pipelineOfBusyKeys(c *contest, with bool) {
	keys := numbered("", 128, "k#")
	c.competingWriter = func(commit bool) {
		for i := 0; commit && i < 4; i++ {
			c.overwrite(keys[c.random.IntN(len(keys))])
		}
	}
	var tasks []*task
	for _, key := range keys {
		tasks = append(tasks, c.task("append", key, "x"))
	}
	if !with {
		require.NoError(c.t, c.frontend.runUntilCommitted(tasks, c.frontend.newTimeLimit(tasks, time.Now().Add(time.Hour)), true))
		return
	}
	// The test calls runInOrder itself, because a socket could split the pipeline.
	conn := &conn{Server: c.frontend.Server, caller: c.frontend.Caller(""), protocol: 2, backlog: backlog{began: time.Now()}}
	conn.runInOrder(tasks)
	require.Regexp(c.t, fmt.Sprintf(`^(:\d\r\n){%d}$`, len(keys)), string(conn.answerBuffer))
}

// beforeSteps makes each pass of a task call hook first.
func beforeSteps(t *task, hook func(*attempt)) {
	v := &commandDef{attemptHandler: func(at *attempt, _ *task, _ []string) (resp.Value, error) {
		hook(at)
		return resp.OK, nil
	}}
	t.steps = slices.Insert(t.steps, 0, step{call: call{commandDef: v}})
}

// contest is the cluster of a gateway that competes with others. It counts the gateway's requests. Like a real cluster, it has many
// partitions, keeps other writers from reserved keys, and reports the failed conditions of only one partition.
type contest struct {
	*memory
	t               *testing.T
	table           *ring.Table
	frontend        *testFrontend
	other           *peer // a client of another gateway
	random          *rand.Rand
	grants          bool              // reservations
	competingWriter func(commit bool) // runs before each request of the frontend
	requests        atomic.Int64
	reserved        sync.Map // the keys that the frontend has reserved since its last commit
}

func newContest(t *testing.T) *contest {
	const partitions = 1024
	c := &contest{memory: newMemory(), t: t, random: rand.New(rand.NewPCG(1, 2)), grants: true, competingWriter: func(bool) {}}
	c.table = c.memory.Table()
	c.table.Partitions = slices.Repeat(c.table.Partitions, partitions)
	// The frontend does not listen, so no sweeper adds requests. The long times keep the counts independent of the
	// machine's speed.
	config, own := core.DefaultConfig(), Config{commandTimeout: time.Hour}
	config.ID, config.Client, config.Logger = "g1", c, slog.New(slog.DiscardHandler)
	smallPages(&config, &own)
	shared, err := core.New(config)
	require.NoError(t, err)
	c.frontend = &testFrontend{Server: New(shared, own), t: t}
	t.Cleanup(func() { require.NoError(t, c.frontend.Shutdown(context.Background())) })
	c.frontend.hotKeys.lifetime = time.Hour
	c.other = open(t, c.memory, smallPages).dial()
	return c
}

func (c *contest) task(args ...string) *task {
	return (&conn{Server: c.frontend.Server}).newTask(call{commandDef: lookupCommand(args[0]), args: args})
}

// run returns the answer of a task, which must succeed.
func (c *contest) run(t *task) resp.Value {
	require.NoError(c.t, c.frontend.executeTasks([]*task{t}))
	require.False(c.t, t.answer.IsError(), t.answer.Text)
	return t.answer
}

// overwrite is the write of another gateway. If the key is reserved, that write would follow the commit, and cause no conflict.
func (c *contest) overwrite(key string) {
	if _, reserved := c.reserved.Load(key); !reserved {
		c.set(c.t, key, "other")
	}
}

func (c *contest) Table() *ring.Table { return c.table }

func (c *contest) Get(ctx context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	c.requests.Add(1)
	c.competingWriter(false)
	return c.memory.Get(ctx, key)
}

func (c *contest) Head(ctx context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	return c.Get(ctx, key)
}

func (c *contest) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	_, err := c.Atomic(ctx, []client.Op{{Kind: client.OpPut, Key: key, Value: value, Options: options}})
	return client.Result{}, err
}

func (c *contest) Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error) {
	commit := ops[0].Kind != client.OpGet
	c.requests.Add(1)
	c.competingWriter(commit)
	if commit {
		c.reserved.Clear()
	} else if c.grants && len(options) > 0 {
		for _, op := range ops {
			c.reserved.Store(string(op.Key), true)
		}
	}
	results, err := c.memory.Atomic(ctx, ops, options...)
	if kverr.CodeOf(err) == kverr.PreconditionFailed {
		return c.failedConditions(ops), err
	}
	return results, err
}

// failedConditions returns the results of a refused commit. They have the failures in the lowest partition that has one.
func (c *contest) failedConditions(ops []client.Op) []client.OpResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	results, lowest := make([]client.OpResult, len(ops)), ring.PartitionID(len(c.table.Partitions))
	for i, op := range ops {
		want, version := client.AskedBy(op.Options...).Condition, c.values[string(op.Key)].Version
		id := partitionOf(c.table, string(op.Key))
		if !want.IfAbsent && len(want.IfVersions) == 0 || versionOf(&want) == version || id > lowest {
			continue
		}
		if id < lowest {
			clear(results)
		}
		results[i].Err, lowest = &kverr.Error{Code: kverr.PreconditionFailed, Version: version}, id
	}
	return results
}
