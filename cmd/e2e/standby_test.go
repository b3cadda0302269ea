package e2e

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/standby"
	"github.com/kringdb/kring/internal/backoff"
)

// TestStandby runs a bank, a job queue, renamed collections and renewed short TTLs, while members of both clusters, the continuous backup
// and the follower are killed. Then it kills the source, promotes the standby, and compares that with what the clients have seen.
//
// KRING_E2E_STANDBY=10m adds random faults for that time, and also demands that at most 4 s of writes are lost. KRING_E2E_SEED selects them.
func TestStandby(t *testing.T) {
	skipIfShort(t)
	duration, random := setting(t, "KRING_E2E_STANDBY", 0, time.ParseDuration), rand.New(rand.NewPCG(seed(t, 1), 80))
	if duration == 0 {
		t.Parallel()
	}
	request := local.Request{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 16, Redis: true}
	source := startProcesses(t, request)
	request.Partitions = 7
	load := startStandbyLoad(t, redisOf(t, source))
	p := startStandbyPair(t, source, startProcesses(t, request), standbyBackupFlags...)
	p.awaitCurrent(t, time.Now())
	stopReading := load.readAt(t, redisOf(t, p.standby.fixture))

	p.killOnBothSides(t, random)
	for began := time.Now(); time.Since(began) < duration; {
		p.randomFault(t, random)
	}
	load.extendLease(t)
	p.awaitCurrent(t, time.Now())
	stopReading()
	require.NotContains(t, p.follower.said(t), "loads the newest backup again")

	letPass(t, time.Duration(random.Int64N(int64(time.Second)))) // anywhere between two cuts
	killed := time.Now()
	for _, m := range p.source.Topology().Members {
		require.NoError(t, p.source.Kill(m.ID))
	}
	p.backup.kill(t)
	load.stop()
	require.NoError(t, p.follower.Signal(syscall.SIGSTOP))
	promoted := decoded[standby.Promoted](t, p.standby.ok(t, "restore", p.target, "--promote", "-o", "json"))
	t.Logf("the promotion has taken %s, and its moment is %s before the kill", rounded(time.Since(killed)), rounded(killed.Sub(promoted.Moment)))
	require.True(t, promoted.Exact)
	require.False(t, promoted.SourceReadOnly)
	least := promoted.Moment
	if bound := killed.Add(-4 * time.Second); duration > 0 && bound.After(least) {
		least = bound
	}
	load.check(t, redisOf(t, p.standby.fixture), least, promoted.Moment)

	p.standby.ok(t, "put", "live/bank/0", "changed after the promotion")
	keys := p.standby.ok(t, "export", "live/")
	require.NoError(t, p.follower.Signal(syscall.SIGCONT))
	require.NoError(t, p.follower.wait())
	p.standby.fails(t, "was promoted", "restore", p.target, "--follow")
	require.Contains(t, p.standby.ok(t, "restore", p.target, "--promote"), "an earlier run has promoted")
	require.Equal(t, keys, p.standby.ok(t, "export", "live/"))
	p.standby.waitHealthy(t)
}

var standbyBackupFlags = []string{"--every", "45s", "--keep-within", "1h"}

// killOnBothSides kills a node of each cluster, and the follower.
func (p *standbyPair) killOnBothSides(t *testing.T, random *rand.Rand) {
	a, b := fmt.Sprint("n", 1+random.IntN(3)), fmt.Sprint("n", 1+random.IntN(3))
	require.NoError(t, p.source.Kill(a))
	require.NoError(t, p.standby.Kill(b))
	p.awaitCurrent(t, time.Now())
	p.follower.kill(t)
	p.startFollower(t)
	require.NoError(t, p.source.Start(a))
	require.NoError(t, p.standby.Start(b))
	p.awaitRecovered(t)
}

func (p *standbyPair) awaitRecovered(t *testing.T) {
	p.source.waitHealthy(t)
	p.standby.waitHealthy(t)
	p.awaitCurrent(t, time.Now())
}

func (p *standbyPair) randomFault(t *testing.T, random *rand.Rand) {
	side, name := p.source, "source"
	if random.IntN(2) == 0 {
		side, name = p.standby, "standby"
	}
	members := side.Topology().Members
	member, pause := members[random.IntN(len(members))].ID, time.Duration(random.Int64N(int64(4*time.Second)))
	switch kind := random.IntN(10); {
	case kind == 0:
		t.Logf("the continuous backup is killed for %s", rounded(pause))
		p.backup.kill(t)
		letPass(t, pause)
		p.startBackup(t, standbyBackupFlags...)
	case kind <= 2:
		t.Logf("the follower is killed for %s", rounded(pause))
		p.follower.kill(t)
		letPass(t, pause)
		p.startFollower(t)
	case kind == 3:
		t.Log("the follower hangs, and wakes up after another one has taken over")
		old := p.follower
		require.NoError(t, old.Signal(syscall.SIGSTOP))
		p.startFollower(t)
		p.follower.awaitSaying(t, "this cluster is a standby")
		p.awaitCurrent(t, time.Now())
		require.NoError(t, old.Signal(syscall.SIGCONT))
		require.Error(t, old.wait())
		require.Contains(t, old.said(t), "has taken over")
	case kind == 4:
		t.Logf("%s of the %s hangs for %s", member, name, rounded(pause))
		require.NoError(t, syscall.Kill(side.Handle(member).Pid(), syscall.SIGSTOP))
		letPass(t, pause)
		require.NoError(t, syscall.Kill(side.Handle(member).Pid(), syscall.SIGCONT))
	case kind == 5 && len(side.Topology().Of(local.Node)) == 3:
		t.Logf("a node joins the %s", name)
		_, err := side.AddNode(filepath.Dir(members[0].Data), nil)
		require.NoError(t, err)
	default:
		t.Logf("%s of the %s is killed for %s", member, name, rounded(pause))
		require.NoError(t, side.Kill(member))
		letPass(t, pause)
		require.NoError(t, side.Start(member))
	}
	p.awaitRecovered(t)
}

const (
	standbyBacklog = 300 // jobs, so that the queue is a tree
	leaseElements  = 4
)

// Each script leaves a state that check can recognize.
const (
	produceScript = `repeat redis.call('rpush', KEYS[1], redis.call('incr', KEYS[2]) .. ' ' .. string.rep('j', 150))
		until redis.call('llen', KEYS[1]) >= tonumber(ARGV[1])`
	renewScript = `if redis.call('exists', KEYS[1]) == 0 then
			for i = 1, ARGV[1] do redis.call('rpush', KEYS[1], i .. string.rep('e', 20000)) end
		end
		return redis.call('pexpire', KEYS[1], ARGV[2], redis.call('pttl', KEYS[1]) < 0 and 'nx' or 'gt')`
)

// standbyLoad are clients of the source, with about 130 writes a second.
type standbyLoad struct {
	redis   *redis.Client
	stop    func()
	writers [2][]sent // the last write of each may lack its acknowledgement
}

func startStandbyLoad(t *testing.T, c *redis.Client) *standbyLoad {
	l, clients := &standbyLoad{redis: c}, new(sync.WaitGroup)
	running, cancel := context.WithCancel(t.Context())
	l.stop = func() { cancel(); clients.Wait() }
	t.Cleanup(l.stop)
	repeat := func(pause time.Duration, log *[]sent, write func(ctx context.Context, i int) error) {
		require.NoError(t, persist(running, func(ctx context.Context) error { return write(ctx, 0) }))
		*log = append(*log, sent{})
		clients.Go(func() {
			for i := 1; backoff.Pause(running, pause); i++ {
				w := sent{began: time.Now(), acknowledged: time.Now().AddDate(1, 0, 0)}
				if persist(running, func(ctx context.Context) error { return write(ctx, i) }) == nil {
					w.acknowledged = time.Now()
				} else if running.Err() == nil {
					t.Error("the source has taken no write for minutes")
				}
				*log = append(*log, w)
			}
		})
	}
	script := func(pause time.Duration, text string, keys []string, args ...any) {
		repeat(pause, new([]sent), func(ctx context.Context, _ int) error {
			return c.Eval(ctx, "do "+text+" end return 1", keys, args...).Err()
		})
	}
	repeat(30*time.Millisecond, new([]sent), func(ctx context.Context, _ int) error {
		_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
			for _, amount := range []int64{7, -7} {
				p.IncrBy(ctx, fmt.Sprint("live/bank/", rand.N(streamAccounts)), amount)
			}
			return nil
		})
		return err
	})
	script(100*time.Millisecond, renameScript, []string{"live/hash/a", "live/hash/b", "live/fields", "brief/list"}, streamFields, streamTTL.Milliseconds())
	script(100*time.Millisecond, produceScript, []string{"live/jobs", "live/produced"}, standbyBacklog)
	script(300*time.Millisecond, renewScript, []string{"live/lease"}, leaseElements, streamTTL.Milliseconds())
	repeat(100*time.Millisecond, new([]sent), func(ctx context.Context, _ int) error {
		return c.BLMove(ctx, "live/jobs", "live/done", "left", "right", time.Second).Err()
	})
	for w := range l.writers {
		repeat(30*time.Millisecond, &l.writers[w], func(ctx context.Context, i int) error {
			return c.Set(ctx, fmt.Sprint("live/writer/", w, "/", i%streamSlots), i, 0).Err()
		})
	}
	return l
}

// extendLease renews the lease for longer than the test. In the standby, its head has expired whenever the lag was above its TTL.
func (l *standbyLoad) extendLease(t *testing.T) {
	require.NoError(t, persist(t.Context(), func(ctx context.Context) error {
		return l.redis.Eval(ctx, renewScript, []string{"live/lease"}, leaseElements, time.Hour.Milliseconds()).Err()
	}))
}

// readAt reads collections at the standby. Each must be absent or whole, and never count as damaged.
func (l *standbyLoad) readAt(t *testing.T, c *redis.Client) (stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		for backoff.Pause(running, 50*time.Millisecond) {
			for key, size := range map[string]int{"live/hash/a": streamFields, "live/hash/b": streamFields, "live/lease": leaseElements} {
				elements, err := c.HKeys(running, key).Result()
				if size == leaseElements {
					elements, err = c.LRange(running, key, 0, -1).Result()
				}
				if err != nil && strings.HasPrefix(err.Error(), "ERR") || len(elements) != 0 && len(elements) != size {
					t.Errorf("the standby has %d elements in %s: %v", len(elements), key, err)
				}
			}
		}
	})
	stop = func() { cancel(); reader.Wait() }
	t.Cleanup(stop)
	return stop
}

// check demands the state of one moment: all writes that were acknowledged before from, and none that began after to.
func (l *standbyLoad) check(t *testing.T, c *redis.Client, from, to time.Time) {
	ctx, keys, total := t.Context(), &streamLoad{redis: c}, 0
	for _, balance := range keys.numbers(t, "live/bank/", streamAccounts) {
		total += balance
	}
	require.Zero(t, total, "the total of the bank")

	newest, err := c.Get(ctx, "live/fields").Int()
	require.NoError(t, err)
	var want []string
	for i := range streamFields {
		want = append(want, fmt.Sprint(newest-i))
	}
	require.ElementsMatch(t, want, slices.Concat(c.HKeys(ctx, "live/hash/a").Val(), c.HKeys(ctx, "live/hash/b").Val()))
	require.EqualValues(t, 1, c.Exists(ctx, "live/hash/a", "live/hash/b").Val())
	require.Len(t, c.LRange(ctx, "live/lease", 0, -1).Val(), leaseElements)
	require.Greater(t, c.TTL(ctx, "live/lease").Val(), time.Minute)

	produced, err := c.Get(ctx, "live/produced").Int()
	require.NoError(t, err)
	jobs := slices.Concat(c.LRange(ctx, "live/done", 0, -1).Val(), c.LRange(ctx, "live/jobs", 0, -1).Val())
	require.Len(t, jobs, produced)
	for i, job := range jobs {
		require.Equal(t, strconv.Itoa(i+1), strings.Fields(job)[0])
	}

	for w, writes := range l.writers {
		slots := keys.numbers(t, fmt.Sprint("live/writer/", w, "/"), streamSlots)
		count, want := slices.Max(slices.Collect(maps.Values(slots)))+1, map[int]int{}
		for i := max(count-streamSlots, 0); i < count; i++ {
			want[i%streamSlots] = i
		}
		require.Equal(t, want, slots, "writer %d", w)
		acknowledged, _ := around(writes, from)
		_, begun := around(writes, to)
		require.GreaterOrEqual(t, count, acknowledged, "writes that were acknowledged before %s", from)
		require.LessOrEqual(t, count, begun, "writes that began after %s", to)
	}
}
