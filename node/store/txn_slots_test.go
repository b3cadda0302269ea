package store_test

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// TestPendingInSnapshots: a joiner gets the locks and the decisions, and ends them like the primary. The values are large
// enough for value files.
func TestPendingInSnapshots(t *testing.T) {
	from, to := newLarge(t, largeOptions(vfs.NewMem())), newLarge(t, largeOptions(vfs.NewMem()))
	put := func(i int) []entry.Entry {
		return []entry.Entry{{Op: entry.OpPut, Key: []byte(largeKey(i)), Value: []byte(storetest.Noise(uint64(i), largeBytes))}}
	}
	log := []*entry.Entry{
		{Op: entry.OpPrepare, Run: &entry.Run{Slot: 1, Held: put(1)}},
		{
			Op: entry.OpDecide, Parts: put(2), Idempotency: &entry.Idempotency{Key: []byte("once"), Hash: []byte("12345678")},
			Run: &entry.Run{Slot: 0, Votes: []entry.Vote{{Partition: 6, Seq: 1}}},
		},
		{Op: entry.OpResolve, Parts: put(1), Run: &entry.Run{Slot: 1}},
		{Op: entry.OpForget, Run: &entry.Run{Forgotten: []uint32{0}}},
	}
	for i, e := range log {
		e.Place(uint64(1+i), 1, uint64(1+i)<<16)
	}
	pending := func(s store.Store) []*entry.Entry {
		entries, err := s.Pending(5)
		require.NoError(t, err)
		return entries
	}
	from.Write(5, log[:2]...)
	_, found, err := from.Get(5, []byte(largeKey(1)))
	require.NoError(t, err)
	require.False(t, found, "a prepare writes nothing")
	want := []*entry.Entry{log[1].Pending(), log[0]}
	require.Equal(t, want, pending(from.Store))

	snapshot, err := from.Snapshot(5)
	require.NoError(t, err)
	var items []store.Item
	for n := -1; n < len(items); {
		n = len(items)
		items, err = snapshot.Next(items, 1<<20)
		require.NoError(t, err)
	}
	require.NoError(t, snapshot.Close())

	// A record under another slot is refused, even with the right checksum.
	moved := store.Item{Key: []byte{'P', 0, 0, 0, 9}, Value: bytes.Clone(items[1].Value)}
	body := moved.Value[:len(moved.Value)-4]
	binary.LittleEndian.PutUint32(moved.Value[len(body):], crc32.Checksum(append(bytes.Clone(moved.Key), body...), crc32.MakeTable(crc32.Castagnoli)))
	install, err := to.Install(5)
	require.NoError(t, err)
	require.ErrorIs(t, install.Add([]store.Item{moved}), store.ErrMalformed)
	require.NoError(t, install.Abort())

	install, err = to.Install(5)
	require.NoError(t, err)
	require.NoError(t, install.Add(items))
	require.NoError(t, install.Finish())
	to.Append([]entry.Record{
		{Kind: entry.RecordOpen, Partition: 5, Generation: install.Generation()},
		{Kind: entry.RecordFlip, Partition: 5, Generation: install.Generation(), Seq: 2, Epoch: 1, Payload: entry.EncodeFlip(2 << 16)},
	})
	require.Equal(t, want, pending(to.Store))

	for _, s := range []*storetest.Handle{from.Handle, to.Handle} {
		s.Write(5, log[2:]...)
		require.Empty(t, pending(s.Store))
		for i := 1; i <= 2; i++ {
			v, _, err := s.Get(5, []byte(largeKey(i)))
			require.NoError(t, err)
			require.Equal(t, put(i)[0].Value, v.Value)
		}
	}
	require.Equal(t, sums(t, from.Store, allKeys).Digest(), sums(t, to.Store, allKeys).Digest())
}
