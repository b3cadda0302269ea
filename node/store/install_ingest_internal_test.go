package store

import (
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInstallsShareAnIngestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ingested [][]string
		failure, proceed := errors.New("the disk has failed"), make(chan error)
		g := ingester{ingest: func(paths []string) error {
			ingested = append(ingested, paths)
			return <-proceed
		}}
		var installs sync.WaitGroup
		for _, path := range []string{"a", "b", "c", "d"} {
			installs.Go(func() { assert.Equal(t, path != "a", errors.Is(g.add([]string{path}), failure)) })
			synctest.Wait()
		}
		proceed <- nil
		proceed <- failure
		installs.Wait()
		require.Equal(t, [][]string{{"a"}, {"b", "c", "d"}}, ingested)
	})
}

// TestSlowIngestionsLeaveTimeForWrites lets installs finish faster than the store ingests them.
func TestSlowIngestionsLeaveTimeForWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const takes = 300 * time.Millisecond
		var mu sync.Mutex
		var starts []time.Time
		var want, got []string
		g := ingester{ingest: func(paths []string) error {
			mu.Lock()
			starts, got = append(starts, time.Now()), append(got, paths...)
			mu.Unlock()
			assert.LessOrEqual(t, len(paths), maxTablesPerIngestion)
			time.Sleep(takes) //nolint:forbidigo // the clock is simulated
			return nil
		}}
		var installs sync.WaitGroup
		for i := range 1 + 5*maxTablesPerIngestion {
			path := strconv.Itoa(i)
			want = append(want, path)
			installs.Go(func() { assert.NoError(t, g.add([]string{path})) })
			time.Sleep(time.Millisecond) //nolint:forbidigo // the clock is simulated
		}
		installs.Wait()
		require.Equal(t, want, got)
		require.Len(t, starts, 6)
		for i := 1; i < len(starts); i++ {
			require.Equal(t, 2*takes, starts[i].Sub(starts[i-1]))
		}
	})
}
