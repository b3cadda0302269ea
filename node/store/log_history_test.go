package store_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// oldest returns the lowest position from which the history of partition 5 continues, and checks all entries after it.
func oldest(t *testing.T, s store.Store) uint64 {
	t.Helper()
	store.IndexHistory(s)
	history := s
	for after := history.LastApplied(5); after > 0; after-- {
		got, err := history.History(5, after-1, math.MaxUint64, 1)
		if err != nil {
			require.ErrorIs(t, err, store.ErrTrimmed)
			return after
		}
		var e entry.Entry
		require.NoError(t, entry.Decode(got[0], &e))
		require.Equal(t, after, e.Seq)
	}
	return 0
}

func TestHistory(t *testing.T) {
	fs := newQuotaFS(1 << 30)
	options := storetest.Small()
	options.FS, options.FlushEvery, options.RetainFor, options.RetainBytes = fs, time.Hour, 1, 1
	options.HistoryBytes = 200 << 10
	var h *storetest.Handle
	restart := func(between func()) {
		if h != nil {
			require.NoError(t, h.Close())
		}
		between()
		s, err := store.New("node", options)
		require.NoError(t, err)
		h = storetest.NewHandle(t, s)
	}
	fill := func(from, to uint64) {
		for seq := from; seq <= to; seq++ {
			h.Write(5, storetest.Put(seq, 1, "key", strings.Repeat("v", 1000)))
		}
		require.NoError(t, h.Flush())
	}
	restart(func() {})
	fill(1, 100)
	require.Zero(t, oldest(t, h.Store))
	_, err := h.Entries(5, 1, 1, 1)
	require.ErrorIs(t, err, store.ErrTrimmed, "replicas do not catch up through the past")

	restart(func() {})
	require.Greater(t, h.Recovered()[0].Trim, uint64(50), "a start replays only the recent part")
	require.Zero(t, oldest(t, h.Store))

	fill(101, 400)
	limited := oldest(t, h.Store)
	require.InDelta(t, 235, limited, 35)
	require.LessOrEqual(t, h.Stats().LogBytes, uint64(options.HistoryBytes))

	restart(func() { // damage in an old segment shortens the history, and is no damage of the store
		names, err := fs.List("node/log")
		require.NoError(t, err)
		slices.Sort(names)
		f, err := fs.OpenReadWrite("node/log/"+names[len(names)-7], "")
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("damage"), 500)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	})
	damaged := oldest(t, h.Store)
	require.Greater(t, damaged, limited)

	require.NoError(t, h.Await(h.Log(5, storetest.Put(401, 1, "key", "not committed"))))
	history := h.Store
	for _, after := range []uint64{400, 401} {
		got, err := history.History(5, after, math.MaxUint64, 1<<20)
		require.NoError(t, err)
		require.Empty(t, got)
	}
	_, err = history.History(5, 402, math.MaxUint64, 1)
	require.ErrorIs(t, err, store.ErrTrimmed, "a position that this log has never reached")

	restart(func() { options.ReserveBytes = 2 << 30 })
	require.Greater(t, oldest(t, h.Store), damaged, "a full disk has no past")
	require.NoError(t, h.Close())
}

func TestHistoryEndsWithItsAge(t *testing.T) {
	for age, kept := range map[time.Duration]bool{time.Hour: true, time.Nanosecond: false} {
		options := storetest.Small()
		options.FS, options.FlushEvery, options.RetainFor, options.RetainBytes = newQuotaFS(1<<30), time.Hour, 1, 1
		options.HistoryBytes, options.HistoryFor = 1<<20, age
		s, err := store.New("node", options)
		require.NoError(t, err)
		h := storetest.NewHandle(t, s)
		for seq := uint64(1); seq <= 100; seq++ {
			h.Write(5, storetest.Put(seq, 1, "key", strings.Repeat("v", 1000)))
		}
		require.NoError(t, h.Flush())
		require.Equal(t, kept, oldest(t, s) == 0, age)
		require.NoError(t, h.Close())
	}
}

// TestHistoryBeginsAtAJump: old log files have a truncated entry with the number at which a jump ends. It was never
// committed, so the history must not return it.
func TestHistoryBeginsAtAJump(t *testing.T) {
	for name, last := range map[string]uint64{"a recent jump": 5, "a jump in the past": 100} {
		t.Run(name, func(t *testing.T) {
			options := storetest.Small()
			options.FS, options.FlushEvery, options.RetainFor, options.RetainBytes = newQuotaFS(1<<30), time.Hour, 1, 1
			options.HistoryBytes = 1 << 20
			s, err := store.New("node", options)
			require.NoError(t, err)
			h, value := storetest.NewHandle(t, s), strings.Repeat("v", 1000)
			h.Write(5, storetest.Puts(1, 4, 1)...)
			h.Log(5, storetest.Put(5, 1, "key", "not committed"))
			h.Append([]entry.Record{{Kind: entry.RecordTruncate, Partition: 5, Seq: 4, Epoch: 1}})
			for seq := uint64(1); seq <= 100; seq++ {
				h.Write(6, storetest.Put(seq, 1, "key", value))
			}
			require.NoError(t, h.Await(h.Append([]entry.Record{storetest.Jump(5, 4, 5, 1)})))
			for seq := uint64(6); seq <= last; seq++ {
				h.Write(5, storetest.Put(seq, 1, "key", value))
			}
			require.NoError(t, h.Flush())
			require.NoError(t, h.Close())

			s, err = store.New("node", options)
			require.NoError(t, err)
			require.EqualValues(t, 5, oldest(t, s))
			require.NoError(t, s.Close())
		})
	}
}
