package store_test

import (
	"bytes"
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

func TestSnapshotReadsIntoItsCallersMemory(t *testing.T) {
	t.Parallel()
	s := newLarge(t, largeOptions(vfs.NewMem()))
	s.Write(5, storetest.Puts(1, 200, 1)...)
	whole, err := s.Snapshot(5)
	require.NoError(t, err)
	want := storetest.Items(t, whole, 1<<20)
	require.NoError(t, whole.Close())

	for size, fits := range map[int]bool{1: false, 1000: true} {
		snapshot, err := s.Snapshot(5)
		require.NoError(t, err)
		for room, rest := make([]byte, size), want; len(rest) > 0; {
			items, ended, err := snapshot.NextIn(nil, room)
			require.NoError(t, err)
			require.NotEmpty(t, items)
			require.Equal(t, rest[:len(items)], items)
			clear(room)
			for i, item := range items {
				require.Equal(t, fits, !bytes.Equal(rest[i].Value, item.Value), "the value lies in the room")
			}
			rest = rest[len(items):]
			require.Equal(t, len(rest) == 0, ended)
		}
		require.NoError(t, snapshot.Close())
	}
}
