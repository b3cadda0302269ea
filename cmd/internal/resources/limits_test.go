package resources

import (
	"math"
	"os"
	"os/exec"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTuneGCLeavesTheEnvironmentItsSay checks that TuneGC keeps what the environment sets.
func TestTuneGCLeavesTheEnvironmentItsSay(t *testing.T) {
	collect, memory := debug.SetGCPercent(100), debug.SetMemoryLimit(-1)
	t.Cleanup(func() {
		debug.SetGCPercent(collect)
		debug.SetMemoryLimit(memory)
	})
	t.Setenv("GOGC", "100")
	t.Setenv("GOMEMLIMIT", "200MiB") // the runtime reads it only when the process starts
	debug.SetMemoryLimit(200 << 20)
	TuneGC(GatewayGCPercent)
	require.Equal(t, 100, debug.SetGCPercent(100))
	require.EqualValues(t, 200<<20, debug.SetMemoryLimit(-1))
	require.EqualValues(t, 25<<20, DefaultCacheBytes())

	t.Setenv("GOMEMLIMIT", "off")
	debug.SetMemoryLimit(math.MaxInt64)
	TuneGC(0)
	require.EqualValues(t, math.MaxInt64, debug.SetMemoryLimit(-1))

	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	TuneGC(0)
	require.Equal(t, 100, debug.SetGCPercent(100))
	TuneGC(GatewayGCPercent)
	require.Equal(t, GatewayGCPercent, debug.SetGCPercent(100))
	if machine := memoryBytes(); machine > 0 {
		limit := uint64(debug.SetMemoryLimit(-1))
		require.Less(t, limit, machine)
		require.Greater(t, limit, machine/2)
		require.EqualValues(t, limit/8, DefaultCacheBytes())
	}
}

// TestProcessors: the number of threads follows the limit that Go's runtime found when the process started, not the number
// of cores.
func TestProcessors(t *testing.T) {
	const child = "KRING_PROCS_TEST_CHILD"
	if os.Getenv(child) != "" {
		require.Equal(t, 1000, MaxProcsFor(1))
		require.Equal(t, 1002, MaxProcsFor(3))
		require.Equal(t, "GOMAXPROCS=250", SharedMachineEnv(4)[0])
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), child+"=1", "GOMAXPROCS=1000")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestShares(t *testing.T) {
	require.Contains(t, SharedMachineEnv(1000), "GOMAXPROCS=1")
	require.NotEmpty(t, SharedMachineEnv(0))
}
