package store

import (
	"errors"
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
		var failure error
		g := ingester{ingest: func(paths []string) error {
			ingested = append(ingested, paths)
			return failure
		}}
		begun := time.Now()
		require.NoError(t, g.add([]string{"a"}, true))
		require.NoError(t, g.add([]string{"b"}, true))
		require.Zero(t, time.Since(begun), "a single install does not wait")

		failure = errors.New("the disk has failed")
		var installs sync.WaitGroup
		for _, path := range []string{"c", "d", "e"} {
			installs.Go(func() { assert.ErrorIs(t, g.add([]string{path}, false), failure) })
			synctest.Wait()
		}
		installs.Wait()
		require.Equal(t, ingestEvery, time.Since(begun))
		require.Equal(t, [][]string{{"a"}, {"b"}, {"c", "d", "e"}}, ingested)
	})
}
