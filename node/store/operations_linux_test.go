//go:build linux && (amd64 || arm64) && !faults

package store_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

const sequentialBytes = 8 << 20

// evictedStore returns a store on a real file system. The values of partition 0 are in no cache.
func evictedStore(t *testing.T, valueBytes int) store.Store {
	dir, random := t.TempDir(), rand.NewChaCha8([32]byte{})
	s, err := store.New(dir, store.Options{SegmentBytes: 1 << 20})
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	t.Cleanup(func() { require.NoError(t, h.Close()) })
	settings := ring.Settings{ClusterID: "c", Partitions: 1, Replicas: 1, MinInSync: 1, Level: ring.NewestLevel}
	require.NoError(t, s.SetSettings(settings))
	entries := make([]*entry.Entry, sequentialBytes/valueBytes)
	for i := range entries {
		entries[i] = storetest.Put(uint64(i+1), 1, fmt.Sprintf("%06d", i), "")
		entries[i].Value = make([]byte, valueBytes)
		_, err := random.Read(entries[i].Value)
		require.NoError(t, err)
	}
	h.Write(0, entries...)
	require.NoError(t, h.Flush())
	require.NoError(t, store.CompactAll(s))
	evict(t, dir)
	for i := 0; i < len(entries); i += len(entries) / 16 { // the next compaction must rewrite every table
		h.Write(0, storetest.Put(s.LastApplied(0)+1, 1, string(entries[i].Key), ""))
	}
	return s
}

// deviceBytes returns what Linux has read from devices for this process.
func deviceBytes(t *testing.T) int {
	var usage unix.Rusage
	require.NoError(t, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return int(usage.Inblock) * 512
}

func TestSequentialWorkReadsPiecesOfRealFiles(t *testing.T) {
	walk := func(s store.Store) error {
		return s.Walk(0, nil, func([]byte, *store.Value) bool { return true })
	}
	for name, job := range map[string]struct {
		valueBytes int
		run        func(store.Store) error
	}{
		"a count": {1000, func(s store.Store) error {
			_, err := s.Scan([]ring.PartitionID{0}, store.ScanRange{Count: true})
			return err
		}},
		"a compaction":             {1000, func(s store.Store) error { return errors.Join(s.Flush(), store.CompactAll(s)) }},
		"a backup of large values": {5000, walk},
	} {
		t.Run(name, func(t *testing.T) {
			s := evictedStore(t, job.valueBytes)
			before := deviceBytes(t)
			require.NoError(t, job.run(s))
			bytes := deviceBytes(t) - before
			if bytes == 0 {
				t.Skip("this file system has no device")
			}
			reads, _ := s.(interface{ Disk() *cold.Disk }).Disk().Misses()
			require.InEpsilon(t, sequentialBytes, bytes, 0.4)
			require.Less(t, int(reads), sequentialBytes/(80<<10))
			require.GreaterOrEqual(t, int(reads), bytes/cold.PieceBytes, "Linux has read past the queue")
		})
	}
}

// evict removes all files from the page cache.
func evict(t *testing.T, dir string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		f, gone := os.Open(path) // Pebble deletes old tables in the background
		if gone == nil {
			require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
			require.NoError(t, f.Close())
		}
		return err
	}))
}

func TestTheLogReadsNoPageThatItOverwrites(t *testing.T) {
	const pages = 64
	dir := t.TempDir()
	s, err := store.New(dir, store.Options{SegmentBytes: 2 << 20})
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	evict(t, dir)
	before := deviceBytes(t)
	for seq := range uint64(pages) {
		h.Write(0, storetest.Put(seq+1, 1, "key", string(make([]byte, 4096))))
	}
	require.Less(t, deviceBytes(t)-before, pages*4096*3/4)
	require.NoError(t, h.Close())
}
