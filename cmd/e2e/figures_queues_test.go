package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

// figureQueues compares queues and large collections with redis-server, in turns. It needs Redis's tools in PATH. For BullMQ,
// NODE_PATH must have the packages bullmq and ioredis.
func figureQueues(t *testing.T) {
	const rounds, elements = 3, "1000000"
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Redis: true})
	theirs, job := startSyncedRedis(t), strings.Repeat("x", 100)
	for _, address := range []string{theirs, f.redis[0]} {
		fillMillions(t, redisClient(t, address, 2, 0), job)
	}
	random := func(n int, command string) func([]string) float64 {
		return func(at []string) float64 {
			return rateOf(t, n, redisBenchmark(at[0], 16, n, append([]string{"-r", elements}, strings.Fields(command)...)...))
		}
	}
	type load struct {
		name  string
		goals []float64 // goals for one gateway, and for two; 0: the row has none
		rate  func(addresses []string) float64
	}
	loads := []load{
		{"50 producers and 50 consumers, LPUSH and BRPOP, backlog of a million", []float64{0.25, 0.15}, func(at []string) float64 {
			const jobs = 30_000
			var all []*exec.Cmd
			for _, address := range at {
				all = append(all, redisBenchmark(address, 50/len(at), jobs/len(at), "lpush", "queue", job),
					redisBenchmark(address, 50/len(at), jobs/len(at), "brpop", "queue", "5"))
			}
			return rateOf(t, jobs, all...)
		}},
		{"random HSET among a million, 16 clients", []float64{0.05}, random(10_000, "hset hash f__rand_int__ v__rand_int__")},
		{"random ZADD among a million, 16 clients", []float64{0}, random(6000, "zadd scores __rand_int__ f__rand_int__")},
		{"random HGET among a million, 16 clients", []float64{0.15}, random(40_000, "hget hash f__rand_int__")},
		{"random ZSCORE among a million, 16 clients", []float64{0.15}, random(40_000, "zscore scores f__rand_int__")},
	}
	if os.Getenv("NODE_PATH") != "" {
		loads = append(loads, load{"BullMQ's jobs, queue with a hash tag", []float64{0.15, 0.08}, func(at []string) float64 {
			out, err := exec.Command("node", append([]string{"testdata/bullmq_rate.js"}, at...)...).CombinedOutput()
			require.NoError(t, err, "%s", out)
			rate, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
			require.NoError(t, err)
			return rate
		}})
	}
	out := sheet.New("queues", "load", "gateways", "Kring", "Redis", "ratio", "goal", "met")
	addRedisNote(t, out, "Jobs or commands", rounds)
	for _, l := range loads {
		rates := make([][]float64, 1+len(l.goals))
		for range rounds {
			rates[0] = append(rates[0], l.rate([]string{theirs}))
			for i := range l.goals {
				rates[1+i] = append(rates[1+i], l.rate(f.redis[:1+i]))
			}
		}
		for i, goal := range l.goals {
			ours, base := sheet.Median(t, rates[1+i]), sheet.Median(t, rates[0])
			wanted, reached := "-", "-"
			if goal > 0 {
				wanted, reached = fmt.Sprintf("≥ %g", goal), met(t, ours/base >= goal)
			}
			out.Row(t, l.name, strconv.Itoa(1+i), fmt.Sprintf("%.0f", ours), fmt.Sprintf("%.0f", base), fmt.Sprintf("%.3f", ours/base), wanted, reached)
		}
	}
	out.Note(t, fmt.Sprintf("A waiter at one gateway has the element %.1f ms after the start of a push at the other, in the median.",
		wakeDelay(t, redisClient(t, f.redis[0], 2, 0), redisClient(t, f.redis[1], 2, 0)).Seconds()*1000))
}

// startSyncedRedis returns the address of a new redis-server that syncs each write.
func startSyncedRedis(t *testing.T) string {
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	port := strconv.Itoa(ports[0])
	server := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir(), "--save", "",
		"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		require.NoError(t, server.Process.Kill())
		require.ErrorContains(t, server.Wait(), "killed")
	})
	c := redisClient(t, "127.0.0.1:"+port, 2, 0)
	await.Until(t, "redis-server", func() bool { return c.Ping(t.Context()).Err() == nil })
	return "127.0.0.1:" + port
}

func fillMillions(t *testing.T, c *redis.Client, job string) {
	const batch = 10_000
	for first := 0; first < 1_000_000; first += batch {
		var fields, members []any
		for i := first; i < first+batch; i++ {
			name := fmt.Sprintf("f%012d", i)
			fields, members = append(fields, name, "v000000000000"), append(members, i, name)
		}
		require.NoError(t, c.HSet(t.Context(), "hash", fields...).Err())
		require.NoError(t, c.Do(t.Context(), append([]any{"zadd", "scores"}, members...)...).Err())
		require.NoError(t, c.LPush(t.Context(), "queue", slices.Repeat([]any{job}, batch)...).Err())
	}
}

func redisBenchmark(address string, clients, requests int, args ...string) *exec.Cmd {
	host, port, _ := net.SplitHostPort(address)
	return exec.Command("redis-benchmark", append([]string{"-q", "-h", host, "-p", port, "-c", strconv.Itoa(clients), "-n", strconv.Itoa(requests)}, args...)...)
}

// rateOf runs commands at the same time. redis-benchmark fails at the first error answer.
func rateOf(t *testing.T, operations int, all ...*exec.Cmd) float64 {
	began := time.Now()
	for _, cmd := range all {
		require.NoError(t, cmd.Start())
	}
	for _, cmd := range all {
		require.NoError(t, cmd.Wait(), "%v", cmd.Args)
	}
	return float64(operations) / time.Since(began).Seconds()
}

func wakeDelay(t *testing.T, waiter, pusher *redis.Client) time.Duration {
	var delays []time.Duration
	for range 201 {
		popped := make(chan error)
		go func() { popped <- waiter.BRPop(t.Context(), 0, "idle").Err() }()
		await.Until(t, "the waiter", func() bool { return strings.Contains(waiter.Info(t.Context(), "clients").Val(), "blocked_clients:1") })
		began := time.Now()
		require.NoError(t, pusher.LPush(t.Context(), "idle", "job").Err())
		require.NoError(t, <-popped)
		delays = append(delays, time.Since(began))
	}
	return sheet.Median(t, delays)
}
