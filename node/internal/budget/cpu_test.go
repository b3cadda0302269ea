package budget

import (
	"math"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/node/internal/pacer"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const rereplicated, hurried = 7, 8

// besideClients returns the budget of a node whose other work has long taken the part busy of its cores.
func besideClients(cores, busy float64) *Budget {
	p := pacer.New()
	p.SetCores(cores)
	b := New(p)
	b.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 64 * mib, TimePermille: 1, Repairs: []uint32{rereplicated}})
	b.SetMinRates(map[ring.PartitionID]float64{hurried: math.Inf(1)})
	for range 20 {
		b.ObserveCPU(cores, busy)
	}
	return b
}

func TestMovesGetTheirShareOfTheQuota(t *testing.T) {
	short, usual := Work{CPUTime: 400 * time.Microsecond}, Work{CPUTime: 2 * time.Millisecond}
	for name, c := range map[string]struct {
		cores, busy float64
		id          ring.PartitionID
		streams     int
		work        Work
		want        float64
	}{
		"a saturated node":      {0.1, 1, 0, 1, usual, movecost.MinShare},
		"with many streams":     {0.1, 1, 0, 8, usual, movecost.MinShare},
		"on a fast processor":   {0.1, 1, 0, 3, short, movecost.MinShare},
		"with long waits":       {0.1, 1, 0, 1, Work{CPUTime: usual.CPUTime, Took: time.Second}, movecost.MinShare},
		"a node with idle time": {0.1, 0.2, 0, 1, usual, movecost.MaxUtilization - 0.2},
		"a re-replication":      {0.1, 1, rereplicated, 1, usual, movecost.MinRereplicationShare},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := besideClients(c.cores, c.busy), time.Now()
			var streams sync.WaitGroup
			var core sync.Mutex
			var worked time.Duration
			for range c.streams {
				streams.Go(func() {
					for time.Since(began) < time.Minute {
						<-time.After(moveCostFactor * c.work.CPUTime)
						b.Yield(t.Context(), c.id, c.work)
						core.Lock()
						worked += moveCostFactor * c.work.CPUTime
						core.Unlock()
					}
				})
			}
			streams.Wait()
			require.InEpsilon(t, c.want, worked.Seconds()/time.Since(began).Seconds()/c.cores, 0.03, name)
			require.Equal(t, worked, b.TakeCPUTime(), name)
			require.Zero(t, b.TakeCPUTime())
		})
	}
}

// TestNodesOfOneMachineDivideIt: each node counts the moves of the others as busy time, a second late.
func TestNodesOfOneMachineDivideIt(t *testing.T) {
	const cores, nodes = 2., 6
	for _, clients := range []float64{0, 0.5, 1} {
		b := besideClients(cores, 1)
		b.SetLimits(&kringv1.TransferLimits{TimePermille: 1, SharedCpu: 1 - 1./nodes})
		var all, previous float64
		for range 20 {
			b.ObserveCPU(cores, min(clients+(nodes-1)*b.cpuShare, 1))
			all, previous = nodes*b.cpuShare, all
		}
		require.InDelta(t, previous, all, 0.01, "the shares swing")
		require.Greater(t, all, movecost.MinShare-0.01)
		require.Less(t, all, max(movecost.MaxUtilization-clients, movecost.MinShare)+0.01)
	}
}

func TestMoveThatHurriesWaitsForNoOtherStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := besideClients(0.1, 1)
		var other sync.WaitGroup
		other.Go(func() { b.Yield(t.Context(), 0, Work{CPUTime: time.Second}) })
		synctest.Wait()
		began := time.Now()
		b.Yield(t.Context(), hurried, Work{CPUTime: time.Millisecond})
		require.Equal(t, minPause, time.Since(began))
		other.Wait()
		require.Greater(t, time.Since(began), 100*minPause, "the other stream was pausing")
	})
}

func TestWaitsAreNoWork(t *testing.T) {
	var waits, works Work
	require.NoError(t, waits.Do(func() error {
		done := make(chan error)
		go func() {
			done <- works.Do(func() error {
				for began := stall.ThreadCPU(); stall.ThreadCPU()-began < 50*time.Millisecond; {
					runtime.Gosched()
				}
				return nil
			})
		}()
		return <-done
	}))
	require.GreaterOrEqual(t, works.CPUTime, 50*time.Millisecond)
	require.GreaterOrEqual(t, waits.Took, works.Took)
	require.Less(t, waits.CPUTime, works.CPUTime/2)
}

func TestHurriedMoveOnlyLetsRequestsPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := besideClients(0.1, 1), time.Now()
		for range 100 {
			b.Yield(t.Context(), hurried, Work{CPUTime: time.Millisecond})
		}
		require.Equal(t, 100*minPause, time.Since(began))
	})
}

func TestBackupsKeepToTheShareOnlyBesideClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := besideClients(1, 1)
		const rate = movecost.MinShare * movecost.BytesPerCoreSecond / sideJobCostFactor
		require.InEpsilon(t, rate, b.RateBesideClients(), 0.01)
		require.InEpsilon(t, 100*mib/rate, takes(t, b, NoPartition, 100*mib).Seconds(), 0.03)
		require.InEpsilon(t, 10, takes(t, b, 0, 640*mib).Seconds(), 0.03, "moves keep their rate")

		b.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 64 * mib})
		require.Zero(t, b.RateBesideClients())
		require.InEpsilon(t, 10, takes(t, b, NoPartition, 640*mib).Seconds(), 0.03)
		require.EqualValues(t, 64*mib, besideClients(32, 1).RateBesideClients(), "a large node reaches the limit")
	})
}
