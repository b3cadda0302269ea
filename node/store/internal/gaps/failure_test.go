package gaps

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

// layered returns a database without a cache. Its keys have versions in two tables and in the memtable, within the span
// of a range deletion. The read that lowers countdown to 0 fails.
func layered(t *testing.T, countdown *atomic.Int64) *database {
	cache := pebble.NewCache(0)
	defer cache.Unref()
	o := &pebble.Options{
		Cache: cache, FormatMajorVersion: pebble.FormatNewest,
		DisableAutomaticCompactions: true, DisableTableStats: true,
	}
	o.Levels[0].BlockSize = 1
	o.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && countdown.Add(-1) == 0 {
			return errorfs.ErrInjected
		}
		return nil
	}))
	db, err := pebble.Open("", o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	d := &database{t: t, db: db, live: map[string]bool{}}
	require.NoError(t, db.DeleteRange([]byte(partition+"a"), []byte(partition+"b"), pebble.NoSync))
	for _, keys := range []int{40, 5} {
		d.put(func() {}, numbered("a", 0, keys)...)
		require.NoError(t, db.Flush())
	}
	d.put(func() {}, "a000000", "a000039")
	d.delete(numbered("a", 10, 20)...)
	return d
}

// Each read of a pass fails in turn. The pass must report that, and must not record a gap that has keys.
func TestFailedReadHidesNoKey(t *testing.T) {
	var countdown atomic.Int64
	d := layered(t, &countdown)
	for _, reverse := range []bool{false, true} {
		failing := int64(1)
		for failed := true; failed; failing++ {
			d.set = Set{}
			it, err := d.set.NewIter(d.db, d, slices.Values([]Prefix{prefix}))
			require.NoError(t, err)
			it.SetBounds([]byte(partition+"a"), []byte(partition+"b"))
			first, move, keys := it.First, it.Next, 0
			if reverse {
				first, move = it.Last, it.Prev
			}
			countdown.Store(failing)
			for valid := first(); valid; valid = move() {
				keys++
			}
			failed = countdown.Swap(0) <= 0
			require.Equal(t, failed, it.Error() != nil, "read %d, after %d keys", failing, keys)
			require.Equal(t, failed, it.Close() != nil)
			d.open("a", "b", reverse)()
		}
		require.Greater(t, failing, int64(len(d.live)))
	}
}

// The store deletes the expiry records and the values of keys that a seek or a Get does not find.
func TestFailedSeekHidesNoKey(t *testing.T) {
	var countdown atomic.Int64
	d := layered(t, &countdown)
	it, err := d.db.NewIter(nil)
	require.NoError(t, err)
	for name, seek := range map[string]func(key []byte) (bool, error){
		"SeekGE":       func(key []byte) (bool, error) { return it.SeekGE(key), it.Error() },
		"SeekPrefixGE": func(key []byte) (bool, error) { return it.SeekPrefixGE(key), it.Error() },
		"Get": func(key []byte) (bool, error) {
			_, value, err := d.db.Get(key)
			if err != nil {
				return false, err
			}
			return true, value.Close()
		},
	} {
		for failing, failed := int64(1), true; failed; failing++ {
			countdown.Store(failing)
			for _, key := range numbered(partition+"a", 0, 10) {
				found, err := seek([]byte(key))
				if failed = countdown.Load() <= 0; failed {
					require.ErrorIs(t, err, errorfs.ErrInjected, "%s, read %d", name, failing)
					break
				}
				require.True(t, found)
			}
		}
	}
	require.NoError(t, it.Close())
}
