package store_test

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	slowtest.Mark(t)
	t.Run("disk", func(t *testing.T) {
		roots := map[string]string{}
		storetest.Run(t, storetest.Factory{
			Open: func(t *testing.T, directory string, options store.Options) store.Store {
				if roots[t.Name()] == "" {
					roots[t.Name()] = t.TempDir()
				}
				s, err := store.New(filepath.Join(roots[t.Name()], directory), options)
				require.NoError(t, err)
				return s
			},
		})
	})
	t.Run("all values separated", func(t *testing.T) {
		files := map[string]vfs.FS{}
		storetest.Run(t, storetest.Factory{
			Open: func(t *testing.T, directory string, options store.Options) store.Store {
				if files[t.Name()] == nil {
					files[t.Name()] = vfs.NewMem()
				}
				options.FS, options.SeparateBytes = files[t.Name()], 1
				s, err := store.New(directory, options)
				require.NoError(t, err)
				require.NoError(t, s.SetSettings(withValueFiles))
				return s
			},
		})
	})
	t.Run("disk in memory", func(t *testing.T) {
		files := map[string]vfs.FS{}
		storetest.Run(t, storetest.Factory{
			Open: func(t *testing.T, directory string, options store.Options) store.Store {
				if files[t.Name()] == nil {
					files[t.Name()] = vfs.NewCrashableMem()
				}
				options.FS = files[t.Name()]
				s, err := store.New(directory, options)
				require.NoError(t, err)
				return s
			},
		})
	})
}

// TestIdlePartitionIsSmall writes once to the highest possible number of partitions, trims their logs, and measures the
// memory per partition.
func TestIdlePartitionIsSmall(t *testing.T) {
	options := storetest.Small()
	options.FS, options.RetainFor, options.RetainBytes = vfs.NewMem(), 1, 1
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	configuration := entry.EncodeConfiguration(ring.Partition{
		InSync: []ring.Replica{{Node: "n1", Store: 1}, {Node: "n2", Store: 2}, {Node: "n3", Store: 3}},
	})
	before := heap()
	for id := range ring.PartitionID(ring.MaxPartitions) {
		h.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: id, Epoch: 1, Payload: configuration}})
		h.Log(id, storetest.Put(1, 1, "k", "v"))
		h.Commit(id, storetest.Put(1, 1, "k", "v"))
	}
	require.NoError(t, h.Flush())
	h.Write(0, storetest.Put(2, 1, "k", "v")) // a change, so that the next flush trims the earlier entries
	require.NoError(t, h.Flush())
	_, err = h.Entries(1, 1, 1, 1)
	require.ErrorIs(t, err, store.ErrTrimmed)
	each := (heap() - before) / ring.MaxPartitions
	t.Logf("%d bytes a partition", each)
	require.Less(t, each, int64(1024))
	require.NoError(t, h.Close())
}

// heap returns the bytes in use. Buffers in a sync.Pool survive one collection, so those of other tests need a second one.
func heap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
