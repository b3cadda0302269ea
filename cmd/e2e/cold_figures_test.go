package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

const (
	coldLatency                 = 4 * time.Millisecond
	coldMemory                  = 256 << 20
	coldCallers, coldHotKeys    = 16, 2000
	coldValueBytes, coldSeconds = "500", 4
)

// coldCluster is a cluster whose nodes can get a slow disk and little memory.
type coldCluster struct {
	*operated
	disk *coldDisk
	cold bool // nodes start on that disk
	keys int
}

func startCold(t *testing.T, nodes, keys int, cold bool) *coldCluster {
	kring, err := binary()
	require.NoError(t, err)
	c, groups := &coldCluster{keys: keys, cold: cold}, map[string]string{}
	for i := range nodes + 1 {
		groups[fmt.Sprint("n", i+1)] = memoryGroup(t, coldMemory)
	}
	request := local.Request{Coordinators: 1, Nodes: nodes, Gateways: 1}
	c.operated = operate(t, start(t, request, func(dir string, _ *local.Topology) local.Runner {
		c.disk = mountCold(t, dir, coldLatency)
		return local.Processes{Binary: kring, LogDir: filepath.Join(dir, "logs"), Adapt: func(m local.Member, command *local.Command) {
			if c.cold && m.Role == local.Node {
				c.disk.adapt(command, groups[m.ID])
			}
		}}
	}))
	for prefix, count := range map[string]int{"user": keys, "hot/": 10_000, "cold/": 10_000} {
		c.ok(t, append(c.goClient(), "bench", "load", "--key-prefix", prefix, "--keys", strconv.Itoa(count),
			"--value-size", coldValueBytes, "--workers", "512", "--quiet")...)
	}
	return c
}

func (c *coldCluster) goClient() []string {
	return []string{"--target=client", "--coordinators=" + c.Topology().Of(local.Coordinator)[0].Listen}
}

// restart restarts all nodes, and returns the time from their start until the cluster is healthy.
func (c *coldCluster) restart(t *testing.T, cold bool) time.Duration {
	c.cold = cold
	for _, m := range c.Topology().Of(local.Node) {
		require.NoError(t, c.Kill(m.ID))
	}
	began := time.Now()
	for _, m := range c.Topology().Of(local.Node) {
		require.NoError(t, c.Start(m.ID))
	}
	c.waitHealthy(t)
	return time.Since(began)
}

// load begins a load. stop ends it early.
func (c *coldCluster) load(t *testing.T, workload string, keys, callers int, flags ...string) (wait func() bench.Result, stop func()) {
	cmd, ended := c.begin(t, slices.Concat([]string{
		"bench", "run", "--workload", workload, "--keys", strconv.Itoa(keys), "--closed", strconv.Itoa(callers),
		"--value-size", coldValueBytes, "--duration", fmt.Sprint(coldSeconds, "s"), "--warm-up", "0s",
		"--no-load", "--no-verify", "--process", "none", "--quiet", "--json", "-",
	}, flags)...)
	return func() (r bench.Result) {
		out, failure := ended() // the result also counts failed requests
		require.NoError(t, json.Unmarshal([]byte(out), &r), failure)
		return r
	}, func() { require.NoError(t, cmd.Process.Signal(os.Interrupt)) }
}

func (c *coldCluster) run(t *testing.T, workload string, keys, callers int, flags ...string) bench.Result {
	wait, _ := c.load(t, workload, keys, callers, flags...)
	return wait()
}

// jobs returns the names and times of the long jobs, beginning with a start.
func (c *coldCluster) jobs(t *testing.T, state string) (names []string, seconds []float64) {
	names, seconds = []string{"start after a crash"}, []float64{c.restart(t, state == "cold").Seconds()}
	for _, job := range [][2]string{
		{"count all keys", "ls --count --timeout 3m"}, {"delete 10,000 keys by prefix", "del --timeout 3m --prefix " + state + "/"},
		{"`kring du`", "du --timeout 3m"}, {"backup", "backup " + filepath.Join(t.TempDir(), "backup")},
		{"list all keys", "ls --timeout 3m"}, {"check", "check --wait"},
	} {
		began := time.Now()
		c.ok(t, strings.Fields(job[1])...)
		names, seconds = append(names, job[0]), append(seconds, time.Since(began).Seconds())
	}
	return names, seconds
}

// figureCold measures one node with twice as much data as memory.
func figureCold(t *testing.T) {
	c := startCold(t, 1, setting(t, "KRING_FIGURES_KEYS", 1_000_000, strconv.Atoi), false)
	names, hot := c.jobs(t, "hot")
	_, cold := c.jobs(t, "cold")
	out := sheet.New("cold-jobs", "job", "hot, seconds", "cold, seconds", "goal", "met")
	for i, name := range names {
		goal := 3*hot[i] + 5
		out.Row(t, name, fmt.Sprintf("%.1f", hot[i]), fmt.Sprintf("%.1f", cold[i]), fmt.Sprintf("≤ %.1f", goal), sheet.Met(cold[i] <= goal))
	}
	out = sheet.New("cold", "workload", "callers", "hot keys, a second", "all keys, a second", "failed", "disk reads of a request",
		"median of a hot GET meanwhile, with hot keys", "with all keys")
	for _, step := range []struct {
		workload string
		callers  int
	}{{"get", coldCallers}, {"put", coldCallers}, {"transfer", coldCallers}, {"prefix", 1}} {
		beside := func(keys int) string {
			wait, _ := c.load(t, step.workload, keys, step.callers)
			defer wait()
			return fmt.Sprintf("%.1f ms", c.run(t, "get", 20, 2, "--duration=3s").Latency.P50/1000)
		}
		besideHot, hot := beside(coldHotKeys), c.run(t, step.workload, coldHotKeys, step.callers)
		besideCold, before := beside(c.keys), c.disk.reads.Load()
		cold := c.run(t, step.workload, c.keys, step.callers)
		reads := float64(c.disk.reads.Load()-before) / float64(max(cold.Operations, 1))
		out.Row(t, step.workload, strconv.Itoa(step.callers), fmt.Sprintf("%.0f", hot.Throughput), fmt.Sprintf("%.1f", cold.Throughput),
			fmt.Sprint(cold.Failed), fmt.Sprintf("%.2f", reads), besideHot, besideCold)
	}
}

// figureColdTutorial follows the operations of the tutorial on cold disks, under load.
func figureColdTutorial(t *testing.T) {
	c := startCold(t, 3, setting(t, "KRING_FIGURES_KEYS", 300_000, strconv.Atoi), true)
	out := sheet.New("cold-operations", "operation", "seconds", "requests", "failed", "p99")
	during := func(name string, operation func()) {
		wait, stop := c.load(t, "b", c.keys, 4, "--duration=20m")
		began := time.Now()
		operation()
		c.ok(t, "wait", "--healthy", "--for", "5s", "--timeout", "15m", "--quiet")
		took := time.Since(began) - 5*time.Second
		stop()
		r := wait()
		out.Row(t, name, fmt.Sprintf("%.0f", took.Seconds()), fmt.Sprint(r.Operations), fmt.Sprint(r.Failed),
			fmt.Sprintf("%.0f ms", r.Latency.P99/1000))
		require.Zero(t, r.Failed, r.Errors)
	}
	during("a node is killed right after the bulk load, and starts again", func() {
		require.NoError(t, c.Kill("n2"))
		await.Until(t, "the node is missed", func() bool { return strings.Contains(c.ok(t, "members"), "down") })
		require.NoError(t, c.Start("n2"))
	})
	during("a fourth node joins", func() {
		_, err := c.AddNode(c.disk.source, nil)
		require.NoError(t, err)
		await.Until(t, "the join has begun", func() bool { return strings.Contains(c.ok(t, "operations"), "n4") })
	})
	during("a node is removed", func() {
		c.ok(t, "remove", "n1", "--yes", "--wait")
		await.Until(t, "the removed node has ended", func() bool { return !c.Running("n1") })
		require.NoError(t, c.ForgetNode(c.disk.source, "n1"))
	})
}
