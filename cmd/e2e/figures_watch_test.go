package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/ring/client"
)

var watchTable = sheet.New("watch", "watchers", "result")

// figureWatch measures many watchers on one gateway that sizes itself for 256 MiB. If KRING_FIGURES_CGROUP names the
// directory of a control group with that limit, the gateway runs in it.
func figureWatch(t *testing.T) {
	kring, err := binary()
	require.NoError(t, err)
	f := start(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1}, func(dir string, layout *local.Topology) local.Runner {
		return local.Processes{
			Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
			AdaptCommand: func(m local.Member, c *local.Command) {
				if m.ID == "g1" {
					c.Env = append(slices.Clone(c.Env), "GOMEMLIMIT=230MiB") // nine tenths, as in a container
				}
				if group := os.Getenv("KRING_FIGURES_CGROUP"); m.ID == "g1" && group != "" {
					c.Binary, c.Args = "/bin/sh", append([]string{"-ec", `echo $$ > "$0/cgroup.procs"; exec "$@"`, group, c.Binary}, c.Args...)
				}
			},
		}
	})
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	t.Run("idle", func(t *testing.T) { figureIdleWatchers(t, f, c) })
	t.Run("one key", func(t *testing.T) { figureWatchersOfOneKey(t, f, c) })
	t.Run("not reading", func(t *testing.T) { figureDeafWatchers(t, f, c) })
}

// rawWatcher is a watch on a plain connection, so that the test itself takes little time.
type rawWatcher struct {
	net.Conn
	lines    *bufio.Reader
	position string
}

// openWatchers returns when all have caught up. A reset is an error.
func openWatchers(t *testing.T, f *fixture, n int, query func(i int) string) []rawWatcher {
	all := make([]rawWatcher, n)
	require.NoError(t, each(t, n, func(_ context.Context, i int) error {
		c, err := net.Dial("tcp", strings.TrimPrefix(f.bases[0], "http://"))
		if err != nil {
			return err
		}
		t.Cleanup(func() { c.Close() })
		fmt.Fprintf(c, "GET /v1/watch?%s HTTP/1.1\r\nHost: localhost\r\nAccept: application/x-ndjson\r\n\r\n", query(i))
		resp, err := http.ReadResponse(bufio.NewReader(c), nil) // the body ends with the connection
		if err != nil {
			return err
		}
		all[i] = rawWatcher{Conn: c, lines: bufio.NewReaderSize(resp.Body, 8<<10)}
		return nil
	}))
	require.NoError(t, each(t, n, func(_ context.Context, i int) error {
		for change := (api.Change{}); change.Event != api.ChangeSynced; all[i].position = change.Position {
			line, err := all[i].lines.ReadSlice('\n')
			if err != nil {
				return err
			}
			if line[0] == '{' && (json.Unmarshal(line, &change) != nil || change.Code != "" || change.Event == api.ChangeReset) {
				return fmt.Errorf("watcher %d got %s", i, line)
			}
		}
		return nil
	}))
	return all
}

// writeSteadily puts 1,000 values a second until ctx ends. Each value is the time of its call.
func writeSteadily(ctx context.Context, c *client.Client, key func(i int) []byte) (writes int, err error) {
	var calls errgroup.Group
	calls.SetLimit(1000)
	for began := time.Now(); ctx.Err() == nil; writes++ {
		<-time.After(time.Until(began.Add(time.Duration(writes) * time.Millisecond)))
		key, now := key(writes), strconv.AppendInt(nil, time.Now().UnixMicro(), 10)
		calls.Go(func() error {
			_, err := c.Put(context.WithoutCancel(ctx), key, now)
			return err
		})
	}
	return writes, calls.Wait()
}

// figureIdleWatchers opens 10,000 watches of different prefixes while other keys are written, and restarts the gateway.
func figureIdleWatchers(t *testing.T, f *fixture, c *client.Client) {
	const n = 10_000
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var writer errgroup.Group
	writer.Go(func() error {
		_, err := writeSteadily(ctx, c, keyOf)
		return err
	})
	all := make([]rawWatcher, n)
	for _, what := range []string{"opened", "resumed after a restart of the gateway, without a reset,"} {
		began := time.Now()
		all = openWatchers(t, f, n, func(i int) string { return fmt.Sprintf("prefix=idle/%d/&since=%s", i, all[i].position) })
		took := time.Since(began)
		_, err := all[n-1].lines.ReadSlice('\n') // a position, after 15 s
		require.NoError(t, err)
		memory, err := metric(ctx, f.bases[0], "process_resident_memory_bytes")
		require.NoError(t, err)
		watchTable.Row(t, fmt.Sprintf("%d idle ones", n), fmt.Sprintf("%s in %v; the gateway has %.0f MiB resident", what, rounded(took), memory/(1<<20)))
		require.NoError(t, f.Stop("g1"))
		for i := range all {
			for lines := json.NewDecoder(all[i].lines); lines.More(); {
				var change api.Change
				require.NoError(t, lines.Decode(&change))
				all[i].position = cmp.Or(change.Position, all[i].position)
			}
			all[i].Close()
		}
		require.NoError(t, f.Start("g1"))
		f.waitHealthy(t)
	}
	stop()
	require.NoError(t, writer.Wait())
}

// figureWatchersOfOneKey measures the time from the call of a put to its arrival at each of 1,000 watchers.
func figureWatchersOfOneKey(t *testing.T, f *fixture, c *client.Client) {
	all := openWatchers(t, f, 1000, func(int) string { return "key=hot&values=true" })
	delays, counts := make([][]time.Duration, len(all)), make([]int, len(all))
	var readers errgroup.Group
	for i, w := range all {
		readers.Go(func() error {
			for {
				line, err := w.lines.ReadSlice('\n')
				if err != nil || bytes.HasPrefix(line, []byte(`{"event":"delete"`)) {
					return err
				} else if !bytes.HasPrefix(line, []byte(`{"event":"put"`)) {
					continue
				}
				counts[i]++
				if (counts[i]+i)%101 == 0 {
					_, value, _ := bytes.Cut(line, []byte(`"value":"`))
					at, err := strconv.ParseInt(string(bytes.TrimRight(value, "\"}\n")), 10, 64)
					if err != nil {
						return err
					}
					delays[i] = append(delays[i], time.Since(time.UnixMicro(at)))
				}
			}
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	writes, err := writeSteadily(ctx, c, func(int) []byte { return []byte("hot") })
	require.NoError(t, err)
	_, err = c.Delete(t.Context(), []byte("hot"))
	require.NoError(t, err)
	require.NoError(t, readers.Wait())
	require.Equal(t, []int{writes}, slices.Compact(counts))
	sorted := slices.Sorted(slices.Values(slices.Concat(delays...)))
	watchTable.Row(t, fmt.Sprintf("%d of one key, with %d writes in 15 s", len(all), writes),
		fmt.Sprintf("delay: median %v, p99 %v", sheet.Median(t, sorted).Round(time.Millisecond), sorted[len(sorted)*99/100].Round(time.Millisecond)))
}

// figureDeafWatchers compares the peak rate of puts with and without 100 watchers of all keys that read nothing, in turns.
// Each turn has new watchers, and ends before the gateway disconnects them.
func figureDeafWatchers(t *testing.T, f *fixture, c *client.Client) {
	puts := func(watchers int) float64 {
		for _, w := range openWatchers(t, f, watchers, func(int) string { return "values=true" }) {
			defer w.Close() //nolint:gocritic // at the end of the turn
		}
		var done atomic.Int64
		var writers sync.WaitGroup
		end, value := time.Now().Add(5*time.Second), bytes.Repeat([]byte("v"), 128)
		for range 64 {
			writers.Go(func() {
				for time.Now().Before(end) {
					if _, err := c.Put(t.Context(), keyOf(int(done.Add(1)%100_000)), value); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		writers.Wait()
		return float64(done.Load())
	}
	var ratios []float64
	for range 5 {
		ratios = append(ratios, puts(100)/puts(0), 1/(puts(0)/puts(100)))
	}
	slices.Sort(ratios)
	watchTable.Row(t, "100 that read nothing", fmt.Sprintf("PUT has %.2f of its rate without them (median of ten turns, %.2f to %.2f)",
		sheet.Median(t, ratios), ratios[0], ratios[9]))
}
