package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

const (
	gaugeFor      = time.Second
	floodFor      = 5 * time.Second
	floodVariable = "KRING_E2E_FLOOD"
)

// flood describes callers that give up after 1 s, and ignore Retry-After.
type flood struct {
	Callers int // upper limit
	Times   int // the rate that 32 callers reach; 0: each caller retries at once

	Base, Result string
	Size         int // size of a value
}

// run returns the flood's answers by their status. The flood has a process of its own, with one core. In the test's process, its
// goroutines would delay the other clients by seconds, whatever the gateway does.
func (f flood) run(c *cell) (statuses map[int]int) {
	t := c.t
	f.Base, f.Size, f.Result = c.base, len(c.value), filepath.Join(t.TempDir(), "statuses.json")
	described, err := json.Marshal(f)
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestFloodProcess$")
	child.Env = append(os.Environ(), "GOMAXPROCS=1", floodVariable+"="+string(described))
	output, err := child.CombinedOutput()
	require.NoError(t, err, "%s", output)
	result, err := os.ReadFile(f.Result)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(result, &statuses))
	return statuses
}

// TestFloodProcess is the process of flood.run.
func TestFloodProcess(t *testing.T) {
	slowtest.Mark(t)
	described := os.Getenv(floodVariable)
	if described == "" {
		t.Skip("TestLoadPatterns starts it")
	}
	var f flood
	require.NoError(t, json.Unmarshal([]byte(described), &f))
	a := (&cell{t: t, base: f.Base, value: make([]byte, f.Size)}).application("flood", time.Second)
	loop(32, gaugeFor, a.put)
	rate := float64(f.Times*len(a.latencies)) / gaugeFor.Seconds()
	clear(a.statuses)
	if rate == 0 {
		loop(f.Callers, floodFor, a.put)
	} else {
		f.offer(rate, a.put)
	}
	result, err := json.Marshal(a.statuses)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(f.Result, result, 0o600))
}

// offer makes calls at a rate. It drops those that find no free caller.
func (f flood) offer(rate float64, call func()) {
	const step = 10 * time.Millisecond
	var all sync.WaitGroup
	places, ticker, began := make(chan struct{}, f.Callers), time.NewTicker(step), time.Now()
	defer ticker.Stop()
	for sent := 0; time.Since(began) < floodFor; <-ticker.C {
		for due := int(rate * time.Since(began).Seconds()); sent < due; sent++ {
			select {
			case places <- struct{}{}:
				all.Go(func() { call(); <-places })
			default:
			}
		}
	}
	all.Wait()
}
