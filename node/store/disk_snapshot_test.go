package store_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

func TestStalledSnapshotFreesItsIteratorAndResumes(t *testing.T) {
	t.Parallel()
	s := newLarge(t, largeOptions(vfs.NewMem()))
	s.Write(5, storetest.Puts(1, 200, 1)...)
	require.NoError(t, s.Flush())
	whole, err := s.Snapshot(5)
	require.NoError(t, err)
	want := storetest.Items(t, whole, 1<<20)
	require.NoError(t, whole.Close())

	stalled, err := s.Snapshot(5)
	require.NoError(t, err)
	first, err := stalled.Next(nil, 100)
	require.NoError(t, err)
	require.Less(t, len(first), len(want))
	await.Until(t, "the iterator is closed", func() bool { return store.TableIterators(s.Store) == 0 })
	s.Write(5, storetest.Puts(201, 210, 1)...)
	require.Equal(t, want, append(first, storetest.Items(t, stalled, 100)...))
	require.NoError(t, stalled.Close())
}
