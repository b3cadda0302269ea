package e2e

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
)

// spent is the cost of some work.
type spent struct{ seconds, cpu float64 }

// startBeforeJoin starts three nodes. The node n4 starts later.
func startBeforeJoin(t *testing.T, partitions uint32) *breakable {
	return startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 4, Gateways: 1, Partitions: partitions}, isolation{later: []string{"n4"}})
}

// figureMoveCost states the cost of a copy and the cost of a GiB apart. It measures the first with nearly empty copies, and the second
// with copies of 5 MiB.
func figureMoveCost(t *testing.T) {
	const gib = 1 << 30
	var perCopy, perGiB, plain []spent
	rounds := setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi)
	for range rounds {
		var fixed spent
		require.True(t, t.Run("small copies", func(t *testing.T) {
			all, copies, _ := joinUnthrottled(t, startBeforeJoin(t, 1024), 4096)
			fixed = spent{all.seconds / copies, all.cpu / copies}
			perCopy = append(perCopy, spent{fixed.seconds * 1e3, fixed.cpu * 1e3})
		}))
		require.True(t, t.Run("large copies", func(t *testing.T) {
			b := startBeforeJoin(t, 64)
			all, copies, bytes := joinUnthrottled(t, b, 64*5<<10)
			require.GreaterOrEqual(t, bytes/copies, float64(4<<20), "the bytes of a copy")
			perGiB = append(perGiB, spent{(all.seconds - copies*fixed.seconds) * gib / bytes, (all.cpu - copies*fixed.cpu) * gib / bytes})
			require.NoError(t, b.Kill("n4"))
			files, size := copyFiles(t, b.Topology().MembersWithRole(local.Node)[3].Data)
			plain = append(plain, spent{files.seconds * gib / size, files.cpu * gib / size})
		}))
	}
	out := sheet.New("move-cost", "cost of", "time", "CPU time")
	out.Note(t, fmt.Sprintf("Medians of %d rounds.", rounds))
	row := func(what, unit string, runs []spent) {
		var seconds, cpu []float64
		for _, run := range runs {
			seconds, cpu = append(seconds, run.seconds), append(cpu, run.cpu)
		}
		out.Row(t, what, fmt.Sprintf("%.1f %s", sheet.Median(t, seconds), unit),
			fmt.Sprintf("%.1f %s", sheet.Median(t, cpu), unit))
	}
	row("a copy, apart from its bytes", "ms", perCopy)
	row("a GiB, in copies of 5 MiB", "s", perGiB)
	row("a GiB in a plain copy of the new node's files, with a sync of each", "s", plain)
}

// joinUnthrottled writes keys of 1 KiB, and then lets n4 join. The time is that of the moves. The CPU time is that of the nodes and the
// coordinator, less what they use when idle.
func joinUnthrottled(t *testing.T, b *breakable, keys int) (cost spent, copies, bytes float64) {
	r := &rebalancing{t: t, breakable: b, watch: watchMoves(t, b.fixture), tr: newTraffic(t, b, keys)}
	r.limit(func(l *api.Limits) { l.Guard.Off, l.NodeBytesPerSecond = true, unlimited })
	cpu := func(ids ...string) (sum float64) {
		for _, id := range ids {
			sum += cpuOf(t, b.Handle(id).Pid())
		}
		return sum
	}
	const calm = 5 * time.Second
	letPass(t, calm) // the nodes finish the compactions of the load
	old := cpu("c1", "n1", "n2", "n3")
	o := r.apply(change{name: "3 to 4", nodes: b.control.Nodes(), begin: func() { r.join("n4") }})
	joined := cpu("c1", "n1", "n2", "n3", "n4")
	letPass(t, calm)
	idle := (cpu("c1", "n1", "n2", "n3", "n4") - joined) * o.took.Seconds() / calm.Seconds()
	return spent{o.tally.took().Seconds(), joined - old - idle}, float64(o.tally.total()), o.sent.sum("in ")
}

func cpuOf(t *testing.T, pid int) float64 {
	process, err := procfs.NewProc(pid)
	require.NoError(t, err)
	stat, err := process.Stat()
	require.NoError(t, err)
	return stat.CPUTime()
}

// copyFiles copies the files below dir through a buffer, and syncs each.
func copyFiles(t *testing.T, dir string) (cost spent, bytes float64) {
	files, into := os.DirFS(dir), t.TempDir()
	began, used := time.Now(), cpuOf(t, os.Getpid())
	require.NoError(t, fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		from, err := files.Open(path)
		if err != nil {
			return err
		}
		to, err := os.CreateTemp(into, filepath.Base(path))
		if err != nil {
			return errors.Join(err, from.Close())
		}
		n, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 1<<20)) // the kernel could share the blocks
		bytes += float64(n)
		return errors.Join(err, to.Sync(), to.Close(), from.Close())
	}))
	return spent{time.Since(began).Seconds(), cpuOf(t, os.Getpid()) - used}, bytes
}

// figureJoin compares the clients' latency during a join with that of a second cluster. This bystander shows what the shared machine adds.
func figureJoin(t *testing.T) {
	const keys, rate, goal = 200_000, 300, 1.5
	out := sheet.New("join", "p99 during the join", "the bystander's", "ratio", "time of the join")
	var ratios []float64
	for range setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi) {
		require.True(t, t.Run("", func(t *testing.T) {
			b := startBeforeJoin(t, 64)
			joining, bystander := newTraffic(t, b, keys), newTraffic(t, startBeforeJoin(t, 64), keys)
			defer joining.start(t, rate)()
			defer bystander.start(t, rate)()
			letPass(t, 15*time.Second) // the throttle learns the usual latency
			joining.next()
			bystander.next()
			require.NoError(t, b.Start("n4"))
			b.waitEvenFor(t, stepWithin, b.control.Nodes())
			during, beside := joining.next(), bystander.next()
			require.Empty(t, during.failed, during.first)
			ratio := float64(during.quantile(99)) / float64(beside.quantile(99))
			ratios = append(ratios, ratio)
			out.Row(t, rounded10(during.quantile(99)).String(), rounded10(beside.quantile(99)).String(), fmt.Sprintf("%.2f", ratio),
				rounded(during.ended.Sub(during.began)).String())
		}))
	}
	atMost(t, "join", "p99 during a join, relative to the bystander's", sheet.Median(t, ratios), goal)
}
