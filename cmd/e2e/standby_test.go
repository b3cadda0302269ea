package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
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
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestStandby runs a bank, a job queue, renamed collections and renewed short TTLs, while members of both clusters, the continuous backup
// and the follower are killed. Then it kills the source, promotes the standby, and compares that with what the clients have seen.
//
// KRING_E2E_STANDBY=10m adds random faults for that time, and also demands that at most 4 s of writes are lost. -seed selects them.
func TestStandby(t *testing.T) {
	slowtest.Mark(t)
	duration, random := setting(t, "KRING_E2E_STANDBY", 0, time.ParseDuration), rand.New(rand.NewPCG(seeded.One(t, 1), 80))
	if duration == 0 {
		t.Parallel()
	}
	request := local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 16, Redis: true}
	source := startProcesses(t, request)
	request.Partitions = 7
	load := startRedisLoad(t, redisPace{writers: 50 * time.Millisecond, counters: 200 * time.Millisecond}, redisOf(t, source))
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
	promoted := decoded[standby.PromoteResult](t, p.standby.ok(t, "restore", p.target, "--promote", "-o", "json"))
	t.Logf("the promotion has taken %s, and its moment is %s before the kill", rounded(time.Since(killed)), rounded(killed.Sub(promoted.Moment)))
	require.True(t, promoted.Exact)
	require.False(t, promoted.SourceReadOnly)
	least := promoted.Moment
	if bound := killed.Add(-4 * time.Second); duration > 0 && bound.After(least) {
		least = bound
	}
	port := redisOf(t, p.standby.fixture)
	require.NoError(t, load.history.check())
	require.NoError(t, load.checkMoment(t.Context(), port, livePrefix, least, promoted.Moment))
	require.Len(t, port.LRange(t.Context(), kept+"lease", 0, -1).Val(), leaseElements)
	require.Greater(t, port.TTL(t.Context(), kept+"lease").Val(), time.Minute)

	p.standby.ok(t, "put", kept+"bank/0", "changed after the promotion")
	keys := p.standby.ok(t, "export", kept)
	require.NoError(t, p.follower.Signal(syscall.SIGCONT))
	require.NoError(t, p.follower.wait())
	p.standby.fails(t, "was promoted", "restore", p.target, "--follow")
	require.Contains(t, p.standby.ok(t, "restore", p.target, "--promote"), "an earlier run has promoted")
	require.Equal(t, keys, p.standby.ok(t, "export", kept))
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
	case kind == 5 && len(side.Topology().MembersWithRole(local.Node)) == 3:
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

// extendLease renews the lease for longer than the test. In the standby, its head has expired whenever the lag was above its TTL.
func (l *redisLoad) extendLease(t *testing.T) {
	require.NoError(t, persist(t.Context(), func(ctx context.Context) error {
		return l.redis.Eval(ctx, renewScript, []string{kept + "lease"}, leaseElements, time.Hour.Milliseconds()).Err()
	}))
}

// readAt reads collections at the standby. Each must be absent or whole, and never count as damaged.
func (l *redisLoad) readAt(t *testing.T, c *redis.Client) (stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		for backoff.Sleep(running, 50*time.Millisecond) {
			for key, size := range map[string]int{kept + "hash/a": hashFields, kept + "hash/b": hashFields, kept + "lease": leaseElements} {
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
