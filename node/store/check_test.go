package store_test

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

var allKeys = store.SumRange{Keys: 1 << 20, Bytes: 1 << 30, Values: true}

func sums(t *testing.T, s store.Store, r store.SumRange) *store.Sums {
	t.Helper()
	got, err := s.Sums(5, r)
	require.NoError(t, err)
	return got
}

// TestSumsAdvance brings the sums of a store with value files to the position of a store without.
func TestSumsAdvance(t *testing.T) {
	separated := newLarge(t, largeOptions(vfs.NewMem()))
	inline := storetest.NewHandle(t, store.NewMemory(store.Options{}))
	defer func() { require.NoError(t, inline.Close()) }()
	for seq := uint64(1); seq <= 20; seq++ {
		e := storetest.Put(seq, 1, largeKey(int(seq)), storetest.Noise(seq, largeBytes))
		separated.Write(5, e)
		inline.Write(5, e)
	}
	mine := sums(t, separated.Store, store.SumRange{From: []byte(largeKey(5)), Keys: 10, Bytes: 1 << 30, Values: true})
	require.Equal(t, largeKey(15), string(mine.To))
	same := allKeys
	same.From, same.To = mine.From, mine.To
	require.Equal(t, mine.Digest(), sums(t, inline.Store, same).Digest())

	put := func(i int) entry.Entry {
		return entry.Entry{Op: entry.OpPut, Key: []byte(largeKey(i)), Value: []byte("new")}
	}
	expiring := put(7)
	expiring.Attributes.ExpiresMillis = 9
	for i, e := range []entry.Entry{
		put(5), put(4), put(15), expiring, {Op: entry.OpNoop}, {Op: entry.OpDelete, Key: []byte(largeKey(6))},
		{Op: entry.OpExpire, Key: expiring.Key, Attributes: expiring.Attributes},
		{Op: entry.OpTransaction, Parts: []entry.Entry{put(6), put(19), {Op: entry.OpDelete, Key: []byte(largeKey(14))}}},
		{Op: entry.OpPrepare, Run: &entry.Run{Held: []entry.Entry{put(8), {Op: entry.OpNoop, Key: []byte(largeKey(9))}}}},
		{Op: entry.OpDecide, Parts: []entry.Entry{put(10)}, Run: &entry.Run{Slot: 1, Votes: make([]entry.Vote, 1)}},
		{Op: entry.OpResolve, Parts: []entry.Entry{put(8)}, Run: &entry.Run{}},
		{Op: entry.OpForget, Run: &entry.Run{Forgotten: []uint32{1}}},
	} {
		e.Place(uint64(21+i), 1, uint64(21+i)<<16)
		inline.Write(5, &e)
		theirs := sums(t, inline.Store, same)
		if i == 0 {
			require.NotEqual(t, mine.Digest(), theirs.Digest())
		}
		mine.Advance(&e)
		require.Equal(t, theirs.Applied, mine.Applied)
		require.Equal(t, theirs.Digest(), mine.Digest(), "entry %d", e.Seq)
	}
}

func TestSumsAreUnsettledUntilTheLogIsApplied(t *testing.T) {
	s, err := reopen(stopped(t))
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	require.True(t, sums(t, s, allKeys).Unsettled)
	h.Append([]entry.Record{{Kind: entry.RecordTruncate, Partition: 5, Seq: 60, Epoch: 1}})
	require.False(t, sums(t, s, allKeys).Unsettled)
	require.NoError(t, h.Close())
}

// flipInPlace flips a bit in a file that a store has open.
func flipInPlace(t *testing.T, fs vfs.FS, name string, at int) {
	b := readFile(t, fs, name)[at] ^ 1
	f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{b}, int64(at))
	require.NoError(t, errors.Join(err, f.Close()))
}

// TestCheckTableIgnoresTheCache flips bits in a table whose blocks are all cached.
func TestCheckTableIgnoresTheCache(t *testing.T) {
	slowtest.Mark(t)
	fs := vfs.NewMem()
	l := newLarge(t, largeOptions(fs))
	for i := range 100 {
		l.put(largeKey(i), storetest.Noise(l.seq, 200))
	}
	require.NoError(t, l.Flush())
	checker := l.Store
	var numbers []uint64
	var err error
	await.Until(t, "Pebble has compacted its tables into one", func() bool {
		numbers, err = checker.Tables()
		require.NoError(t, err)
		return len(numbers) == 1 && len(list(t, fs, "node/data", ".sst")) == 1
	})
	l.requireAll(l, 5)
	newest, names := numbers[len(numbers)-1], list(t, fs, "node/data", ".sst")
	name, read := names[len(names)-1], 0
	pace := func(bytes int) error { read += bytes; return nil }
	require.NoError(t, checker.CheckTable(newest, pace))
	size := len(readFile(t, fs, name))
	require.GreaterOrEqual(t, read, size)
	for at := 0; at < size; at += 97 {
		flipInPlace(t, fs, name, at)
		require.ErrorIs(t, checker.CheckTable(newest, pace), store.ErrCorrupt, "byte %d of %d", at, size)
		flipInPlace(t, fs, name, at)
	}
	require.NoError(t, checker.CheckTable(1<<40, pace), "a table that was compacted away")
	err = checker.CheckTable(newest, func(int) error { return context.Canceled })
	require.ErrorIs(t, err, context.Canceled)
	require.NotErrorIs(t, err, store.ErrCorrupt)
}

func TestSumsFindDamagedValuesAndTheStoreContinues(t *testing.T) {
	l, fs, file := damagedValues(t)
	l.open(largeOptions(fs))
	require.NoError(t, store.Collect(l.Store)) // it samples each file once
	flipInPlace(t, fs, file, 10000)
	require.Empty(t, sums(t, l.Store, allKeys).To, "it reads to the end")
	require.Equal(t, 1, repairs(l.Store).Damage().Pending)
	l.put("more", "value")
}
