package store

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// slowFS delays every write by takes.
type slowFS struct {
	vfs.FS
	takes time.Duration
}

type slowFile struct {
	vfs.File
	takes time.Duration
}

func (f slowFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	return slowFile{file, f.takes}, err
}

func (f slowFile) Write(b []byte) (int, error) {
	<-time.After(f.takes)
	return f.File.Write(b)
}

// TestTablesAreWrittenWithPauses checks that the writer of a table pauses for as long as it worked, unless urgent is
// set. Writers of other files never pause.
func TestTablesAreWrittenWithPauses(t *testing.T) {
	const writes, takes = 100, 400 * time.Microsecond
	for _, c := range []struct {
		name          string
		urgent, pause bool
	}{
		{name: "000007.sst", pause: true},
		{name: "000007.sst", urgent: true},
		{name: "MANIFEST-000001"},
	} {
		synctest.Test(t, func(t *testing.T) {
			urgent := new(atomic.Bool)
			urgent.Store(c.urgent)
			file, err := backgroundFS{FS: slowFS{vfs.NewMem(), takes}, manifest: new(manifest), urgent: urgent}.Create(c.name, "pebble-compaction")
			require.NoError(t, err)
			begun := time.Now()
			for range writes {
				n, err := file.Write([]byte("block"))
				require.NoError(t, err)
				require.Equal(t, 5, n)
			}
			took := time.Since(begun)
			require.NoError(t, file.Close())
			if c.pause {
				require.InDelta(t, 2*writes*takes, took, float64(2*workAtOnce))
			} else {
				require.Equal(t, writes*takes, took)
			}
		})
	}
}
