package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/sheet"
)

// One machine has too few cores to give each node its own. So each node gets a tenth of a core.
const (
	shareMicros, sharePeriodMicros = 2_000, 20_000
	callersOfNode                  = 32
	scaleOutKeys                   = "20000"
)

// scaleOutRun is the result of one workload on one cluster. Frames and syncs are those of all nodes, for one operation.
type scaleOutRun struct{ rate, frames, syncs float64 }

// figureScaleOut adds callers with the nodes. With perfect scaling, the rate is in proportion to the nodes.
func figureScaleOut(t *testing.T) {
	sizes, workloads := []int{3, 6, 12}, []string{"get", "put", "transfer"}
	rounds := setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi)
	type cell struct {
		nodes    int
		workload string
	}
	rates, frames, syncs := map[cell][]float64{}, map[cell][]float64{}, map[cell][]float64{}
	for range rounds {
		for _, nodes := range sizes {
			require.True(t, t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
				o := startOperated(t, nodes, 0)
				o.ok(t, "bench", "load", "--keys", scaleOutKeys, "--quiet")
				for _, m := range o.Topology().Of(local.Node) {
					limitCPU(t, o.Handle(m.ID).(*local.Process).Pid())
				}
				for _, workload := range workloads {
					c, run := cell{nodes, workload}, o.runShared(t, workload, nodes*callersOfNode)
					rates[c], frames[c], syncs[c] = append(rates[c], run.rate), append(frames[c], run.frames), append(syncs[c], run.syncs)
				}
			}))
		}
	}
	out := sheet.New("scale-out", "workload", "nodes", "operations/s", "of perfect scaling", "frames between nodes, an operation", "syncs an operation")
	out.Note(t, fmt.Sprintf("Medians of %d rounds.", rounds))
	for _, workload := range workloads {
		perfect := median(rates[cell{sizes[0], workload}]) / float64(sizes[0])
		for _, nodes := range sizes {
			c := cell{nodes, workload}
			out.Row(t, workload, strconv.Itoa(nodes), fmt.Sprintf("%.0f", median(rates[c])), fmt.Sprintf("%.0f%%", 100*median(rates[c])/float64(nodes)/perfect),
				fmt.Sprintf("%.2f", median(frames[c])), fmt.Sprintf("%.2f", median(syncs[c])))
		}
	}
}

func (o *operated) runShared(t *testing.T, workload string, callers int) scaleOutRun {
	count := func(name string) (sum float64) {
		for _, m := range o.Topology().Of(local.Node) {
			value, err := metric(t.Context(), m.Endpoint(), name)
			require.NoError(t, err)
			sum += value
		}
		return sum
	}
	const framesSent, logSyncs, warmUp, seconds = "kring_node_peer_frames_total", "kring_node_log_syncs_total", 1, 6
	frames, syncs := count(framesSent), count(logSyncs)
	var r bench.Result
	out := o.ok(t, "bench", "run", "--target", "client", "--coordinators", o.Topology().Of(local.Coordinator)[0].Listen, "--workload", workload,
		"--closed", strconv.Itoa(callers), "--keys", scaleOutKeys, "--no-load", "--warm-up", fmt.Sprint(warmUp, "s"), "--duration", fmt.Sprint(seconds, "s"),
		"--max-failed", "0", "--process", "none", "--quiet", "--json", "-")
	require.NoError(t, json.Unmarshal([]byte(out), &r), out)
	operations := r.Throughput * (warmUp + seconds)
	return scaleOutRun{r.Throughput, (count(framesSent) - frames) / operations, (count(logSyncs) - syncs) / operations}
}

// limitCPU moves a process into a control group with a node's share, until the test ends.
func limitCPU(t *testing.T, pid int) {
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
		write(root, "cgroup.procs", strconv.Itoa(pid))
		require.NoError(t, os.Remove(group))
	})
	for _, limit := range limits {
		write(group, limit[0], limit[1])
	}
	write(group, "cgroup.procs", strconv.Itoa(pid))
}
