package resources

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/machine"
)

func TestCoreSets(t *testing.T) {
	var two, one unix.CPUSet
	two.Set(0)
	two.Set(1)
	one.Set(0)
	boot := []byte("a")
	start := sumCoreTimes(boot, &two, nil)
	stat := map[int64]procfs.CPUStat{0: {User: 3, System: 1}, 1: {Idle: 1, Nice: 1, Steal: 2}, 2: {Idle: 4}}
	set := sumCoreTimes(boot, &two, stat).since(start)
	require.EqualValues(t, 2, set.GetCores())
	require.InDelta(t, 0.5, set.GetIdleCores(), 1e-6)

	require.Nil(t, start.since(start), "no time has passed")
	require.Nil(t, sumCoreTimes(boot, &one, stat).since(start), "other cores")
	require.Nil(t, sumCoreTimes([]byte("b"), &two, stat).since(start), "another machine")
}

func TestCoreSetsOfOneHostShareTheirKernel(t *testing.T) {
	var first, second unix.CPUSet
	first.Set(0)
	second.Set(1)
	kernel := func(boot string, cores *unix.CPUSet) uint32 {
		return machine.KernelOf(sumCoreTimes([]byte(boot), cores, nil).id)
	}
	require.Equal(t, kernel("a", &first), kernel("a", &second))
	require.NotEqual(t, kernel("a", &first), kernel("b", &first))
}

func TestThreadWaits(t *testing.T) {
	start := readThreadWaits()
	require.NotZero(t, start.at)
	later := threadWaits{at: start.at.Add(2 * time.Second), total: start.total + 3*time.Second}
	require.InDelta(t, 1.5, later.since(start), 1e-6)
	require.Zero(t, later.since(threadWaits{}), "the last call did not measure")
	require.Zero(t, threadWaits{at: later.at.Add(time.Second)}.since(later), "a thread has ended")
}

func TestDiskID(t *testing.T) {
	id := DiskID(t.TempDir())
	require.NotZero(t, id)
	require.Equal(t, id, DiskID(t.TempDir()))
	require.NotEqual(t, id, DiskID("/proc"))
	require.Zero(t, DiskID(filepath.Join(t.TempDir(), "missing")))
}
