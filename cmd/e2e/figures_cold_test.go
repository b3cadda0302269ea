package e2e

import (
	"cmp"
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
	"github.com/kringdb/kring/internal/testkit/volume"
)

const (
	coldMemory                  = 256 << 20
	coldCallers, coldHotKeys    = 16, 2000
	coldValueBytes, coldSeconds = "500", 8
)

// coldVolume has the limits of Azure's Premium SSD P10 without its bursts. With more, two cores would be the limit.
var coldVolume = volume.Limits{Operations: 500, Bytes: 100e6, Latency: 2 * time.Millisecond}

// coldCluster is a cluster whose nodes can get a disk with limits and little memory.
type coldCluster struct {
	*operated
	home  string
	disks map[string]*coldDisk // keyed by node
	cold  bool                 // nodes start with those limits
	keys  int
}

// startCold loads the keys without limits. It has disks for so many nodes that join later.
func startCold(t *testing.T, nodes, joiners int) *coldCluster {
	kring, err := binary()
	require.NoError(t, err)
	keys := setting(t, "KRING_FIGURES_KEYS", 1_000_000, strconv.Atoi)
	c := &coldCluster{keys: keys, disks: map[string]*coldDisk{}}
	for i := range nodes + joiners {
		c.disks[fmt.Sprint("n", i+1)] = newColdDisk(t)
	}
	request := local.TopologySpec{Coordinators: 1, Nodes: nodes, Gateways: 1}
	c.operated = operate(t, start(t, request, func(dir string, _ *local.Topology) local.Runner {
		c.home = dir
		return local.Processes{Binary: kring, LogDir: filepath.Join(dir, "logs"), AdaptCommand: func(m local.Member, command *local.Command) {
			if m.Role == local.Node {
				c.disks[m.ID].adapt(command, c.cold)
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
	return []string{"--target=client", "--coordinators=" + c.Topology().MembersWithRole(local.Coordinator)[0].Listen}
}

// restart restarts all nodes, and returns the time from their start until the cluster is healthy.
func (c *coldCluster) restart(t *testing.T, cold bool) time.Duration {
	c.cold = cold
	for _, m := range c.Topology().MembersWithRole(local.Node) {
		require.NoError(t, c.Kill(m.ID))
		if cold {
			c.disks[m.ID].detach(t)
			c.disks[m.ID].attach(t)
		}
	}
	began := time.Now()
	for _, m := range c.Topology().MembersWithRole(local.Node) {
		require.NoError(t, c.Start(m.ID))
	}
	c.waitHealthy(t)
	return time.Since(began)
}

// load begins a load. stop ends it early.
func (c *coldCluster) load(t *testing.T, workload string, keys, callers int, flags ...string) (wait func() bench.Result, stop func()) {
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--duration=") }) {
		flags = append(flags, fmt.Sprintf("--duration=%ds", coldSeconds))
	}
	cmd, ended := c.begin(t, slices.Concat([]string{
		"bench", "run", "--workload", workload, "--keys", strconv.Itoa(keys), "--closed", strconv.Itoa(callers),
		"--value-size", coldValueBytes, "--warm-up", "0s",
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

// coldJob is the time and the reads of a long job.
type coldJob struct {
	name         string
	seconds      float64
	reads, bytes int
}

// jobs runs the long jobs on one node, beginning with a start.
func (c *coldCluster) jobs(t *testing.T, state string) (jobs []coldJob) {
	measure := func(name string, run func() time.Duration) {
		before := c.disks["n1"].Totals()
		took := run()
		after := c.disks["n1"].Totals()
		jobs = append(jobs, coldJob{name, took.Seconds(), after.Reads - before.Reads, after.ReadBytes - before.ReadBytes})
	}
	measure("start after a crash", func() time.Duration { return c.restart(t, state == "cold") })
	for _, job := range [][2]string{
		{"count all keys", "ls --count --timeout 3m"}, {"delete 10,000 keys by prefix", "del --timeout 3m --prefix " + state + "/"},
		{"`kring du`", "du --timeout 3m"}, {"backup", "backup " + filepath.Join(t.TempDir(), "backup")},
		{"list all keys", "ls --timeout 3m"}, {"check", "check --wait"},
	} {
		measure(job[0], func() time.Duration {
			began := time.Now()
			c.ok(t, strings.Fields(job[1])...)
			return time.Since(began)
		})
	}
	return jobs
}

// figureCold measures one node with twice as much data as memory.
func figureCold(t *testing.T) {
	c := startCold(t, 1, 0)
	hot := c.jobs(t, "hot")
	out := sheet.New("cold-jobs", "job", "hot, seconds", "cold, seconds", "disk reads", "mean read, KiB")
	for i, cold := range c.jobs(t, "cold") {
		out.Row(t, cold.name, fmt.Sprintf("%.1f", hot[i].seconds), fmt.Sprintf("%.1f", cold.seconds),
			strconv.Itoa(cold.reads), strconv.Itoa(cold.bytes/max(cold.reads, 1)>>10))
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
		besideCold, before := beside(c.keys), c.disks["n1"].Totals().Reads
		cold := c.run(t, step.workload, c.keys, step.callers)
		reads := float64(c.disks["n1"].Totals().Reads-before) / float64(max(cold.Operations, 1))
		out.Row(t, step.workload, strconv.Itoa(step.callers), fmt.Sprintf("%.0f", hot.Throughput), fmt.Sprintf("%.1f", cold.Throughput),
			fmt.Sprint(cold.Failed), fmt.Sprintf("%.2f", reads), besideHot, besideCold)
	}
}

// figureColdTutorial follows the operations of the tutorial on cold disks, under load.
func figureColdTutorial(t *testing.T) {
	c := startCold(t, 3, 1)
	c.restart(t, true)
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
	during("a node is killed, and starts again", func() {
		require.NoError(t, c.Kill("n2"))
		await.Until(t, "the node is missed", func() bool { return strings.Contains(c.ok(t, "members"), "down") })
		require.NoError(t, c.Start("n2"))
	})
	during("a fourth node joins", func() {
		_, err := c.AddNode(c.home, nil)
		require.NoError(t, err)
		await.Until(t, "the join has begun", func() bool { return strings.Contains(c.ok(t, "operations"), "n4") })
	})
	during("a node is removed", func() {
		c.ok(t, "remove", "n1", "--force", "--yes", "--wait")
		await.Until(t, "the removed node has ended", func() bool { return !c.Running("n1") })
		require.NoError(t, c.ForgetNode(c.home, "n1"))
	})
}

// figureColdGrowth measures what three more nodes gain while the disks are the bottleneck.
func figureColdGrowth(t *testing.T) {
	const nodes, callers = 3, 96
	c := startCold(t, nodes, nodes)
	c.restart(t, true)
	out := sheet.New("cold-growth", "workload", "nodes", "a second", "gain", "failed", "disk reads of a request", "IOPS used")
	totals := func() (reads, operations int) {
		for _, d := range c.disks {
			one := d.Totals()
			reads, operations = reads+one.Reads, operations+one.Reads+one.Writes
		}
		return reads, operations
	}
	first := map[string]float64{}
	measure := func(nodes int) {
		c.run(t, "get", c.keys, callers, fmt.Sprintf("--duration=%ds", 1+c.keys/25_000)) // the caches fill
		for _, workload := range []string{"get", "a"} {
			began := time.Now()
			readsBefore, before := totals()
			r := c.run(t, workload, c.keys, callers, "--distribution=uniform")
			reads, operations := totals()
			used := float64(operations-before) / time.Since(began).Seconds() / float64(nodes*coldVolume.Operations)
			first[workload] = cmp.Or(first[workload], r.Throughput)
			out.Row(t, workload, strconv.Itoa(nodes), fmt.Sprintf("%.0f", r.Throughput),
				fmt.Sprintf("%.2f×", r.Throughput/first[workload]), fmt.Sprint(r.Failed),
				fmt.Sprintf("%.2f", float64(reads-readsBefore)/float64(max(r.Operations, 1))), fmt.Sprintf("%.0f%%", 100*used))
		}
	}
	measure(nodes)
	for range nodes {
		id, err := c.AddNode(c.home, nil)
		require.NoError(t, err)
		await.Until(t, "the node is a member", func() bool { return strings.Contains(c.ok(t, "members"), id) })
	}
	c.ok(t, "wait", "--healthy", "--for", "10s", "--timeout", "15m", "--quiet")
	measure(2 * nodes)
}
