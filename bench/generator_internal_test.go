package bench

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLateStartsMatterAsAPartOfLatencies checks that late starts are worth a note only if they are a large part of p99. They
// make the generator the bottleneck only if it dropped operations.
func TestLateStartsMatterAsAPartOfLatencies(t *testing.T) {
	for _, c := range []struct {
		lag, p99 float64 // ms
		matters  bool
	}{{4, 26, false}, {4, 10, true}, {1.9, 2, false}, {50, 100, true}} {
		g := Generator{WakeLag: Summary{P99: c.lag * 1000}, Unsent: 1} // a slot of the last moment
		g.checkCPUBottleneck(c.p99*1000, 0)
		require.False(t, g.Bottleneck, "%+v", c)
		require.Equal(t, c.matters, len(g.Notes) > 0)
		g.checkCPUBottleneck(c.p99*1000, 1)
		require.Equal(t, c.matters, g.Bottleneck, "%+v", c)
	}
}

// TestBusyMachine checks that other programs are blamed only with the figures that prove it.
func TestBusyMachine(t *testing.T) {
	cpus := float64(runtime.NumCPU())
	g := Generator{MachineBusy: 0.96, CPUSeconds: cpus}
	g.explainBusyMachine(5*cpus, 10)
	require.Equal(t, []string{"this machine was 96% busy: 10% with the generator, 50% with the measured members, 36% with other programs"}, g.Notes)
	g = Generator{MachineBusy: 0.5, CPUSeconds: 1}
	g.explainBusyMachine(0, 10)
	require.Empty(t, g.Notes)
}
