package store

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// TestLowestLevelHasNoFilter checks that the lowest level, which holds nearly all data, has no filters. They would cost
// space and time there, and no read uses them.
func TestLowestLevelHasNoFilter(t *testing.T) {
	o := Options{FS: vfs.NewMem()}.withDefaults()
	db, options, err := openPebbleDB(&manifest{fs: o.FS, dir: "data"}, o, new(newCompactionPacing()), &diskSpace{fs: o.FS}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	require.NoError(t, db.Close())
	for level, o := range options.Levels {
		require.Equal(t, level == lowestLevel, o.FilterPolicy == pebble.NoFilterPolicy, "level %d", level)
	}
}

// TestFormatIsThatOfTheReleases checks that the library does not change the format on its own: members of older releases
// must open the data.
func TestFormatIsThatOfTheReleases(t *testing.T) {
	o := Options{FS: vfs.NewMem()}.withDefaults()
	db, _, err := openPebbleDB(&manifest{fs: o.FS, dir: "data"}, o, new(newCompactionPacing()), &diskSpace{fs: o.FS}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	require.Equal(t, "024", db.FormatMajorVersion().String())
	require.NoError(t, db.Close())
}

// sizelessFS cannot tell how much space is free, as some network file systems.
type sizelessFS struct{ vfs.FS }

func (sizelessFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{}, errors.New("statfs: input/output error")
}

// TestUnknownSpaceIsNoFailure checks that flushes and compactions continue although the free space is unknown.
func TestUnknownSpaceIsNoFailure(t *testing.T) {
	o := Options{FS: sizelessFS{vfs.NewMem()}}.withDefaults()
	db, _, err := openPebbleDB(&manifest{fs: o.FS, dir: "data"}, o, new(newCompactionPacing()), &diskSpace{fs: o.FS}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	for round := range 3 {
		for i := range 100 {
			require.NoError(t, db.Set(fmt.Appendf(nil, "key-%d", i), fmt.Append(nil, round), pebble.NoSync))
		}
		require.NoError(t, db.Flush())
	}
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	require.NoError(t, db.Close())
}

// A gateway in the same process may use all but 4,096 files. A node stops if it cannot open a file.
func TestOpenTablesLeaveFilesForTheLogAndLinks(t *testing.T) {
	const leftByGateway, logAndLinks = 4096, 1024
	for limit, want := range map[uint64]int{0: 500, 1024: 500, 16384: 1024, 65536: 2048, 1 << 63: 2048} {
		require.Equal(t, want, maxOpenTables(limit), "%d files", limit)
		require.LessOrEqual(t, maxOpenTables(limit)+maxOpenValueFiles+logAndLinks, leftByGateway, "%d files", limit)
	}
}
