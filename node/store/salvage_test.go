package store_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// salvaged copies the store in "node" into a new store of another member, and opens the new one.
func salvaged(t *testing.T, fs vfs.FS) (found []store.Salvaged, s store.Store, damage error) {
	t.Helper()
	options := storetest.Small()
	options.FS, options.Node = fs, "n1-saved"
	found, damage, err := store.Salvage("node", "saved", options)
	require.NoError(t, err)
	_, _, err = store.Salvage("node", "saved", options)
	require.ErrorContains(t, err, "not empty")
	s, err = store.New("saved", options)
	require.NoError(t, err)
	return found, s, damage
}

// requireKeys checks the 60 applied keys of stopped.
func requireKeys(t *testing.T, s store.Store) {
	t.Helper()
	for seq := uint64(1); seq <= 60; seq++ {
		v, found, err := s.Get(5, fmt.Append(nil, "key-", seq))
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, seq, v.Version)
		require.Equal(t, strings.Repeat("v", 500), string(v.Value))
	}
}

// TestSalvage copies a quarantined directory that is fully readable. The copy must contain all data, and the entries of
// the log that were not applied.
func TestSalvage(t *testing.T) {
	fs, old := accepted(t)
	before, err := reopen(fs)
	require.NoError(t, err)
	h := storetest.NewHandle(t, before)
	require.NoError(t, h.Await(h.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: 5, Epoch: 3, Payload: []byte("configuration")}})))
	require.NoError(t, h.Close())
	require.NoError(t, store.Quarantine(fs, "node", errBroken))
	found, s, damage := salvaged(t, fs)
	require.NoError(t, damage)
	require.Equal(t, []store.Salvaged{{Partition: 5, Keys: 60, Last: 100}}, found)
	id := s.Identity()
	require.NotEqual(t, old.Store, id.Store)
	require.Equal(t, old.ClusterID, id.ClusterID)
	require.EqualValues(t, "n1-saved", id.Node)
	r := s.Recovered()
	require.Len(t, r, 1)
	require.EqualValues(t, 60, r[0].Applied)
	require.EqualValues(t, 100, r[0].Last)
	require.EqualValues(t, 3, r[0].Promised)
	require.Equal(t, "configuration", string(r[0].Configuration))
	requireKeys(t, s)
	got, err := s.Entries(5, 61, 100, 1<<20)
	require.NoError(t, err)
	require.Len(t, got, 40)
	require.NoError(t, s.Close())
	_, err = reopen(fs)
	require.ErrorIs(t, err, store.ErrQuarantined, "the old directory stays what it is")
}

// TestSalvageDamagedLog flips a bit in one segment at a time. The copy must contain all flushed data, and the entries
// before the damage.
func TestSalvageDamagedLog(t *testing.T) {
	whole, _ := accepted(t)
	segments := list(t, whole, "node/log", ".log")
	most := uint64(0)
	for _, name := range segments {
		fs := whole.CrashClone(vfs.CrashCloneCfg{})
		flip(t, fs, name, 300)
		found, s, damage := salvaged(t, fs)
		if damage == nil { // the bit lies behind the last frame
			require.NoError(t, s.Close())
			continue
		}
		require.ErrorIs(t, damage, store.ErrCorrupt)
		require.Len(t, found, 1)
		require.NoError(t, found[0].Err)
		require.EqualValues(t, 60, found[0].Keys)
		require.GreaterOrEqual(t, found[0].Last, uint64(60))
		most = max(most, found[0].Last)
		c, err := s.Count(5)
		require.NoError(t, err)
		require.Equal(t, found[0].Last, c.Last)
		require.EqualValues(t, 1, c.LastEpoch)
		requireKeys(t, s)
		require.NoError(t, s.Close())
	}
	require.Greater(t, most, uint64(60), "some damage comes late")
}

// TestSalvageDamagedTable flips bits in Pebble's tables. Salvage must report each partition that it cannot read
// completely, and copy the others.
func TestSalvageDamagedTable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	options := storetest.Small()
	options.FS = fs
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	for seq := uint64(1); seq <= 40; seq++ {
		h.Write(5, storetest.Put(seq, 1, fmt.Sprint("key-", seq), strings.Repeat("v", 500)))
		h.Write(6, storetest.Put(seq, 1, fmt.Sprint("key-", seq), strings.Repeat("v", 500)))
	}
	require.NoError(t, h.Close())
	left, tried := 0, 0
	for _, name := range list(t, fs, "node/data", ".sst") {
		for at := 100; at < len(readFile(t, fs, name)); at += 997 {
			clone := fs.CrashClone(vfs.CrashCloneCfg{})
			flip(t, clone, name, at)
			options.FS, options.Node = clone, "n1-saved"
			found, _, err := store.Salvage("node", "saved", options)
			if err != nil { // the list of partitions is unreadable
				require.ErrorIs(t, err, store.ErrCorrupt)
				continue
			}
			tried++
			for _, p := range found {
				if p.Err != nil {
					require.ErrorIs(t, p.Err, store.ErrCorrupt)
					left++
					continue
				}
				require.EqualValues(t, 40, p.Keys, "whole or not at all")
			}
		}
	}
	require.NotZero(t, left)
	require.Less(t, left, 2*tried, "the other one is there")
}
