package store_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// tableCountingFS counts the tables that Pebble writes itself, in flushes and compactions.
type tableCountingFS struct {
	vfs.FS
	created atomic.Int64
}

func (fs *tableCountingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		fs.created.Add(1)
	}
	return fs.FS.Create(name, c)
}

// A join with default settings installs hundreds of copies of a few keys, and some keys have a TTL.
func TestSmallCopiesAreWrittenOnce(t *testing.T) {
	const copies, keys = 300, 4
	synctest.Test(t, func(t *testing.T) {
		primary := storetest.NewHandle(t, store.NewMemory(store.Options{}))
		for i := range uint64(keys) {
			e := storetest.Put(i+1, 1, fmt.Sprint("key", i), storetest.Noise(i, 100))
			e.Attributes.ExpiresMillis = 1000 - i // index records come out of order
			primary.Write(1, e)
		}
		from, err := primary.Snapshot(1)
		require.NoError(t, err)
		items := storetest.Items(t, from, 1<<20)
		require.NoError(t, primary.Close())

		fs := &tableCountingFS{FS: vfs.NewMem()}
		open := func() *storetest.Handle {
			s, err := store.New("node", store.Options{FS: fs, Node: "n1", SegmentBytes: 1 << 20})
			require.NoError(t, err)
			return storetest.NewHandle(t, s)
		}
		h := open()
		before := fs.created.Load()
		for id := range ring.PartitionID(copies) {
			install, err := h.Install(id)
			require.NoError(t, err)
			require.NoError(t, install.Add(items))
			require.NoError(t, install.Finish())
			opened := entry.Record{Kind: entry.RecordOpen, Partition: id, Generation: install.Generation()}
			require.NoError(t, h.Await(h.Append([]entry.Record{opened, storetest.Flip(id, install, from)})))
		}
		synctest.Wait()
		require.Equal(t, before, fs.created.Load(), "nothing is flushed or compacted")

		require.NoError(t, h.Close())
		h = open()
		for id := range ring.PartitionID(copies) {
			s, err := h.Snapshot(id)
			require.NoError(t, err)
			require.Equal(t, items, storetest.Items(t, s, 1<<20))
			require.NoError(t, s.Close())
			due, _, err := h.Expired(id, 2000, 10)
			require.NoError(t, err)
			require.Len(t, due, keys)
		}
		require.NoError(t, h.Close())
	})
}
