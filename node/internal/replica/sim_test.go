package replica

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

var (
	controlCount = flag.Int("control", 200, "how many seeds check that ablations notice nothing where nothing is removed")
	allAcross    = flag.Bool("across", false, "all seeds run transactions across partitions, not only every eighth")
	allNear      = flag.Bool("near", false, "all seeds read from followers, not only half of them")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the many short runs would spend half of their time on garbage collection
	os.Exit(m.Run())
}

// TestSimulator runs the protocol on simulated nodes, disks, clocks and networks; see world. With a single seed, it prints
// every message.
func TestSimulator(t *testing.T) {
	slowtest.Mark(t)
	first, seeds := seeded.Range(1, 2000)
	if seeds == 1 {
		w := newWorld(first, nil, true)
		err := w.run()
		t.Logf("transcript of seed %d:\n%s", first, w.printed.String())
		if err != nil {
			t.Fatalf("seed %d: %v", first, err)
		}
		return
	}
	count := int(seeds)
	if raced {
		count = min(count, 200)
	}
	var seen [sightings]int
	seed, err := firstFailure(nil, first, count, &seen)
	if err != nil {
		t.Fatalf("seed %d: %v\n%s", seed, err, seeded.ReproCommand(t, seed))
	}
	t.Log(describeSeen(&seen, count))
}

// firstFailure runs seeds on all processors until one fails. It returns the lowest seed that failed.
func firstFailure(without *ablation, first uint64, count int, seen *[sightings]int) (seed uint64, err error) {
	var (
		next    atomic.Uint64
		stop    atomic.Bool
		mu      sync.Mutex
		workers sync.WaitGroup
	)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for !stop.Load() {
				i := next.Add(1) - 1
				if i >= uint64(count) {
					return
				}
				w := newWorld(first+i, without, false)
				failed := w.run()
				if done := i + 1; done%10000 == 0 && count > 20000 {
					fmt.Fprintf(os.Stderr, "%d of %d seeds\n", done, count)
				}
				mu.Lock()
				for s, count := range w.seen {
					seen[s] += count
				}
				if failed == nil {
					mu.Unlock()
					continue
				}
				stop.Store(true)
				if err == nil || first+i < seed {
					seed, err = first+i, failed
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return seed, err
}

// TestSimulatorIsDeterministic checks that a seed always gives the same run. Otherwise a replay would not show the
// failure.
func TestSimulatorIsDeterministic(t *testing.T) {
	for seed := uint64(1); seed <= 5; seed++ {
		var printed [2]string
		for i := range printed {
			w := newWorld(seed, nil, true)
			err := w.run()
			printed[i] = w.printed.String() + fmt.Sprint(err)
		}
		if printed[0] != printed[1] {
			t.Fatalf("seed %d went two ways", seed)
		}
	}
}
