package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

// One machine has too few cores to give each node its own. So each node gets a tenth of a core.
const (
	shareMicros, sharePeriodMicros = 2_000, 20_000
	callersOfNode                  = 32
	scaleOutKeys                   = "20000"
)

// scaleOutRun is the result of one workload on one cluster. Frames and syncs are those of all nodes, for one operation.
type scaleOutRun struct{ rate, frames, syncs float64 }

// shape is the size of a cluster and of its groups; 0: it has none.
type shape struct{ nodes, groupSize int }

func (l shape) cells() []string {
	return []string{strconv.Itoa(l.nodes), cmp.Or(strings.TrimPrefix(strconv.Itoa(l.groupSize), "0"), "none")}
}

// start starts a cluster of this shape. One with groups begins as one group, and grows by one node at a time.
func (l shape) start(t *testing.T) *operated {
	if l.groupSize == 0 {
		return startOperated(t, l.nodes, 0)
	}
	o := startOperated(t, l.groupSize, 0)
	o.ok(t, "groups", strconv.Itoa(l.groupSize), "--wait")
	for range l.nodes - l.groupSize {
		id, err := o.AddNode(filepath.Dir(o.Topology().MembersWithRole(local.Node)[0].Data), nil)
		require.NoError(t, err)
		await.Until(t, id+" has joined", func() bool {
			var all api.Operations
			require.NoError(t, json.Unmarshal([]byte(o.ok(t, "operations", "-o", "json")), &all))
			return slices.ContainsFunc(all.Operations, func(op api.Operation) bool { return op.Node == id && op.State == "done" })
		})
	}
	return o
}

// figureScaleOut adds callers with the nodes. With perfect scaling, the rate is in proportion to the nodes. The largest clusters then
// lose a node.
func figureScaleOut(t *testing.T) {
	layouts, workloads := []shape{{3, 0}, {6, 0}, {6, 3}, {12, 0}, {12, 3}}, []string{"get", "put", "transfer"}
	rounds := setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi)
	type cell struct {
		shape
		workload string
	}
	rates, frames, syncs, repairs := map[cell][]float64{}, map[cell][]float64{}, map[cell][]float64{}, map[shape][]float64{}
	for range rounds {
		for _, l := range layouts {
			require.True(t, t.Run(fmt.Sprint(l), func(t *testing.T) {
				o := l.start(t)
				o.ok(t, "bench", "load", "--keys", scaleOutKeys, "--quiet")
				for _, m := range o.Topology().MembersWithRole(local.Node) {
					limitCPU(t, o.Handle(m.ID).(*local.Process).Pid(), shareMicros)
				}
				for _, workload := range workloads {
					c, run := cell{l, workload}, o.runShared(t, workload, l.nodes*callersOfNode)
					rates[c], frames[c], syncs[c] = append(rates[c], run.rate), append(frames[c], run.frames), append(syncs[c], run.syncs)
				}
				if l.nodes == 12 {
					repairs[l] = append(repairs[l], o.repair(t, "n1").Seconds())
				}
			}))
		}
	}
	out := sheet.New("scale-out", "workload", "nodes", "groups of", "operations/s", "of perfect scaling", "frames between nodes, an operation",
		"syncs an operation")
	out.Note(t, fmt.Sprintf("Medians of %d rounds.", rounds))
	for _, workload := range workloads {
		perfect := sheet.Median(t, rates[cell{layouts[0], workload}]) / float64(layouts[0].nodes)
		for _, l := range layouts {
			c := cell{l, workload}
			out.Row(t, slices.Concat([]string{workload}, l.cells(), []string{
				fmt.Sprintf("%.0f", sheet.Median(t, rates[c])),
				fmt.Sprintf("%.0f%%", 100*sheet.Median(t, rates[c])/float64(l.nodes)/perfect),
				fmt.Sprintf("%.2f", sheet.Median(t, frames[c])), fmt.Sprintf("%.2f", sheet.Median(t, syncs[c])),
			})...)
		}
	}
	scaling := sheet.Median(t, rates[cell{layouts[4], "put"}]) / sheet.Median(t, rates[cell{layouts[0], "put"}]) / 4
	sheet.Goal(t, "scale-out", "PUT at 12 nodes in groups, of perfect scaling", fmt.Sprintf("%.0f%%", 100*scaling), "≥ 85%", scaling >= 0.85)
	out = sheet.New("scale-out-repair", "nodes", "groups of", "seconds to re-replicate a node")
	for _, l := range layouts[len(layouts)-2:] {
		out.Row(t, append(l.cells(), fmt.Sprintf("%.1f", sheet.Median(t, repairs[l])))...)
	}
}

// repair kills a node, and returns how long the re-replication of its copies takes.
func (o *operated) repair(t *testing.T, id string) time.Duration {
	require.NoError(t, o.Kill(id))
	await.Until(t, id+" is down", func() bool { return o.member(t, id).State == "down" })
	began := time.Now()
	o.ok(t, "remove", id, "--yes", "--wait")
	return time.Since(began)
}

func (o *operated) runShared(t *testing.T, workload string, callers int) scaleOutRun {
	count := func(name string) (sum float64) {
		for _, m := range o.Topology().MembersWithRole(local.Node) {
			value, err := metric(t.Context(), m.Endpoint(), name)
			require.NoError(t, err)
			sum += value
		}
		return sum
	}
	const framesSent, logSyncs, warmUp, seconds = "kring_node_peer_frames_total", "kring_node_log_syncs_total", 1, 6
	frames, syncs := count(framesSent), count(logSyncs)
	var r bench.Result
	out := o.ok(t, "bench", "run", "--target", "client", "--coordinators", o.Topology().MembersWithRole(local.Coordinator)[0].Listen, "--workload", workload,
		"--closed", strconv.Itoa(callers), "--keys", scaleOutKeys, "--no-load", "--warm-up", fmt.Sprint(warmUp, "s"), "--duration", fmt.Sprint(seconds, "s"),
		"--max-failed", "0", "--process", "none", "--quiet", "--json", "-")
	require.NoError(t, json.Unmarshal([]byte(out), &r), out)
	operations := r.Throughput * (warmUp + seconds)
	return scaleOutRun{r.Throughput, (count(framesSent) - frames) / operations, (count(logSyncs) - syncs) / operations}
}

// limitCPU moves a process into a control group with a share of sharePeriodMicros, until the test ends.
func limitCPU(t *testing.T, pid, shareMicros int) {
	root := "/sys/fs/cgroup"
	limits := [][2]string{{"cpu.max", fmt.Sprint(shareMicros, sharePeriodMicros)}}
	if _, err := os.Stat(root + "/cpu/cpu.cfs_quota_us"); err == nil { // version 1
		root, limits = root+"/cpu", [][2]string{{"cpu.cfs_period_us", fmt.Sprint(sharePeriodMicros)}, {"cpu.cfs_quota_us", fmt.Sprint(shareMicros)}}
	}
	write := func(dir, name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	group, err := os.MkdirTemp(root, "kring-node-")
	require.NoError(t, err, "this measurement needs root and control groups")
	t.Cleanup(func() {
		if err := os.WriteFile(filepath.Join(root, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o600); !errors.Is(err, syscall.ESRCH) {
			require.NoError(t, err)
		}
		require.NoError(t, os.Remove(group))
	})
	for _, limit := range limits {
		write(group, limit[0], limit[1])
	}
	write(group, "cgroup.procs", strconv.Itoa(pid))
}
