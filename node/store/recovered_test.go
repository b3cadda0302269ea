package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

const longLogEntries, longLogValueBytes = 100, 1000

// reopenLongLog opens a store whose log holds only applied entries, and more of them than its retention allows. The disk has
// free bytes left. The store is not started.
func reopenLongLog(t *testing.T, free int64) (store.Store, store.Options) {
	q := newQuotaFS(1 << 30)
	options := storetest.Small()
	options.FS, options.ReserveBytes = q, 64<<20
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	for seq := range uint64(longLogEntries) {
		h.Write(5, storetest.Put(seq+1, 1, "key", storetest.Noise(seq, longLogValueBytes)))
	}
	require.NoError(t, h.Close())

	q.leave(free)
	options.RetainBytes = 1
	s, err = store.New("node", options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	require.Zero(t, s.Recovered()[0].Trim)
	return s, options
}

// TestRecoveredEntriesStayUntilTheyAreLoaded lets a minute of virtual time pass between New and the first read, as on a starved
// machine. After the user has loaded the entries, the store must free their space without any write to their partition.
func TestRecoveredEntriesStayUntilTheyAreLoaded(t *testing.T) {
	start := func(s store.Store) { s.Start(func(store.Position, error) {}) }
	for name, c := range map[string]struct {
		free   int64
		loaded func(store.Store)
	}{
		"room":      {1 << 30, start},
		"full disk": {8 << 20, start},
		"no Start":  {1 << 30, func(s store.Store) { s.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: 6, Epoch: 1}}) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, options := reopenLongLog(t, c.free)
				require.Equal(t, c.free < options.ReserveBytes, s.Full())
				time.Sleep(time.Minute) //nolint:forbidigo // virtual time
				require.NoError(t, s.Flush())
				encoded, err := s.Entries(5, 1, longLogEntries, 1<<20)
				require.NoError(t, err)
				require.Len(t, encoded, longLogEntries)

				c.loaded(s)
				time.Sleep(store.DefaultFlushEvery + time.Second) //nolint:forbidigo // virtual time
				require.EqualValues(t, options.SegmentBytes, s.Stats().LogBytes)
			})
		})
	}
}

// TestCloseTrimsWithoutStart checks that the log of a node does not grow if each of its starts fails early.
func TestCloseTrimsWithoutStart(t *testing.T) {
	s, options := reopenLongLog(t, 1<<30)
	require.NoError(t, s.Close())
	s, err := store.New("node", options)
	require.NoError(t, err)
	require.EqualValues(t, longLogEntries, s.Recovered()[0].Trim)
	require.NoError(t, s.Close())
}
