package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// TestFailedSyncThenRestart restarts a store after a sync of its log failed. The start finds the entries in the page
// cache and reports them as durable, so they must be on the disk.
func TestFailedSyncThenRestart(t *testing.T) {
	for _, before := range []int{0, 3, 30} { // entries synced before the failure, in one segment or several
		t.Run(fmt.Sprint(before), func(t *testing.T) {
			fs := newLossyFS()
			options := storetest.Small()
			options.FS, options.FlushEvery = fs, time.Hour
			s, err := store.New("node", options)
			require.NoError(t, err)
			h := storetest.NewHandle(t, s)
			put := func(seq uint64) *entry.Entry { return storetest.Put(seq, 1, "key", strings.Repeat("v", 1000)) }
			seq := uint64(0)
			for range before {
				seq++
				require.NoError(t, h.Await(h.Log(5, put(seq))))
			}
			fs.failSyncs(errDisk)
			require.ErrorIs(t, h.Await(h.Log(5, put(seq+1), put(seq+2))), errDisk)
			fs.failSyncs(nil)
			require.NoError(t, h.Close())

			s, err = store.New("node", options)
			require.NoError(t, err)
			found := s.Recovered()
			require.Len(t, found, 1)
			require.Equal(t, seq+2, found[0].Last)
			require.NoError(t, s.Close())
			fs.dropCache(t)

			s, err = store.New("node", options)
			require.NoError(t, err)
			require.Equal(t, found, s.Recovered())
			require.NoError(t, s.Close())
		})
	}
}

// editData changes Pebble's data of a closed store. Pebble's own checksums stay valid.
func editData(t *testing.T, fs vfs.FS, prefix string, edit func(key, value []byte) []byte) {
	t.Helper()
	db, err := pebble.Open("node/data", &pebble.Options{FS: fs, DisableWAL: true, FormatMajorVersion: pebble.FormatNewest})
	require.NoError(t, err)
	iter, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte(prefix), UpperBound: []byte{prefix[0] + 1}})
	require.NoError(t, err)
	edited := 0
	for valid := iter.First(); valid; valid = iter.Next() {
		value := edit(append([]byte(nil), iter.Key()...), append([]byte(nil), iter.Value()...))
		require.NoError(t, db.Set(iter.Key(), value, pebble.NoSync))
		edited++
	}
	require.NotZero(t, edited)
	require.NoError(t, iter.Close())
	require.NoError(t, db.Flush())
	require.NoError(t, db.Close())
}

// TestCorruptionStops damages data so that only the store's own checksums show it. The call that finds the damage must
// return an error, and the store must stop permanently. It must not serve the rest, or count as a good copy of it.
func TestCorruptionStops(t *testing.T) {
	damaged := stopped(t)
	editData(t, damaged, "D", func(_, value []byte) []byte {
		value[len(value)/2] ^= 1
		return value
	})
	for name, read := range map[string]func(fs vfs.FS, s store.Store) error{
		"get":   func(_ vfs.FS, s store.Store) error { _, _, err := s.Get(5, []byte("key-7")); return err },
		"head":  func(_ vfs.FS, s store.Store) error { _, _, _, err := s.Head(5, []byte("key-7")); return err },
		"count": func(_ vfs.FS, s store.Store) error { _, err := s.Count(5); return err },
		"log": func(fs vfs.FS, s store.Store) error {
			for _, name := range list(t, fs, "node/log", ".log") {
				if at := bytes.Index(readFile(t, fs, name), []byte("key-70")); at >= 0 {
					flipInPlace(t, fs, name, at)
				}
			}
			_, err := s.Entries(5, 70, 70, 1) // it is not applied
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := damaged.CrashClone(vfs.CrashCloneCfg{})
			s, err := reopen(fs)
			require.NoError(t, err)
			h := storetest.NewHandle(t, s)
			require.ErrorIs(t, read(fs, h), store.ErrCorrupt)
			_, _, err = h.Get(5, []byte("another"))
			require.ErrorIs(t, err, store.ErrClosed)
			err = h.Await(1 << 40)
			require.ErrorIs(t, err, store.ErrClosed)
			require.ErrorIs(t, err, store.ErrCorrupt)
			require.NoError(t, h.Close())
			require.Equal(t, 1, h.Failures())
		})
	}
}

// trimmed returns the disk of a closed store whose log contains no entry of partition 5. The last entry of that
// partition had hybrid time 3<<16.
func trimmed(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	options := storetest.Small()
	options.FS, options.RetainFor, options.RetainBytes, options.FlushEvery = fs, 1, 1, time.Hour
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	h.Write(5, storetest.Puts(1, 2, 1)...)
	h.Write(5, &entry.Entry{Seq: 3, Epoch: 1, HybridTime: 3 << 16, Op: entry.OpNoop})
	// Another partition fills the segment, so that the store drops it.
	for seq := range uint64(40) {
		h.Write(6, storetest.Put(seq+1, 1, "key", strings.Repeat("v", 1000)))
	}
	require.NoError(t, h.Close())
	return fs
}

// TestHybridTimeOutlivesLog opens a store whose log no longer contains any entry of a partition. The store must still
// know the hybrid time of the last one, because later entries need a higher one.
func TestHybridTimeOutlivesLog(t *testing.T) {
	fs := trimmed(t)
	for range 3 {
		s, err := reopen(fs)
		require.NoError(t, err)
		r := s.Recovered()[0]
		require.EqualValues(t, 3, r.Trim)
		require.EqualValues(t, 3, r.Last)
		require.EqualValues(t, 3<<16, r.HybridTime)
		require.NoError(t, s.Close())
	}
}

// formerMeta converts the record M of a partition to format 1, which has no hybrid time.
func formerMeta(key, value []byte) []byte {
	value = append(value[:37:37], value[45:len(value)-4]...)
	value[0] = 1
	table := crc32.MakeTable(crc32.Castagnoli)
	return binary.LittleEndian.AppendUint32(value, crc32.Update(crc32.Checksum(key, table), table, value))
}

// TestFormerMeta opens stores whose records M have format 1, without a hybrid time. The store must take it from the
// log, as long as the log has the entry.
func TestFormerMeta(t *testing.T) {
	fs := stopped(t)
	s, err := reopen(fs)
	require.NoError(t, err)
	want := s.Recovered()
	require.EqualValues(t, 60<<16, want[0].HybridTime)
	require.NoError(t, s.Close())
	editData(t, fs, "M", formerMeta)
	for range 3 {
		s, err = reopen(fs)
		require.NoError(t, err)
		require.Equal(t, want, s.Recovered())
		require.NoError(t, s.Close())
	}

	fs = trimmed(t)
	editData(t, fs, "M", formerMeta)
	s, err = reopen(fs)
	require.NoError(t, err)
	require.EqualValues(t, 3, s.Recovered()[0].Applied)
	require.Zero(t, s.Recovered()[0].HybridTime)
	require.NoError(t, s.Close())
}
