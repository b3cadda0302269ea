package store_test

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// cachedStore opens a store whose value cache has a size of cache bytes.
func cachedStore(t *testing.T, cache int64) *storetest.Handle {
	t.Helper()
	options := storetest.Small()
	options.FS, options.ValueCacheBytes = vfs.NewMem(), cache
	s, err := store.New("store", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	t.Cleanup(func() { require.NoError(t, h.Close()) })
	return h
}

// TestValuesAreKept checks that the second read of a value comes from the cache, with all attributes. Large values are
// not cached.
func TestValuesAreKept(t *testing.T) {
	h := cachedStore(t, 1<<20)
	full := storetest.Put(1, 1, "full", "value")
	full.Attributes = entry.Attributes{
		ContentType: "text/plain", ContentEncoding: "gzip", ExpiresMillis: 1 << 41, Metadata: []entry.Pair{{Name: "a", Value: "1"}},
	}
	large := storetest.Put(2, 1, "large", strings.Repeat("x", 20<<10))
	h.Write(3, full, large)
	require.NoError(t, h.Flush())
	read := func(key string, hits uint64) store.Value {
		before := h.Stats().CacheHits
		v, ok, err := h.Get(3, []byte(key))
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, hits, h.Stats().CacheHits-before, key)
		return v
	}
	first := read("full", 0)
	require.Equal(t, first, read("full", 1))
	again := *full
	again.Seq, again.Value, again.HybridTime = 3, []byte("newer"), full.HybridTime+1
	h.Write(3, &again)
	renewed := read("full", 1)
	require.Equal(t, store.Value{Version: 3, Epoch: 1, HybridTime: again.HybridTime, Value: []byte("newer"), Attributes: full.Attributes}, renewed)
	v, length, ok, err := h.Head(3, []byte("full"))
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, 5, length)
	require.Nil(t, v.Value)
	require.Equal(t, renewed, read("full", 1), "Head has not touched it")
	read("large", 0)
	read("large", 0)
	_, ok, err = h.Get(4, []byte("full"))
	require.NoError(t, err)
	require.False(t, ok, "another partition")
}

// TestWrittenValuesAreKept checks that reads find a new value in memory until it is flushed. The flush then caches
// it if the node serves the partition's reads, and otherwise removes the key from the cache.
func TestWrittenValuesAreKept(t *testing.T) {
	h := cachedStore(t, 1<<20)
	read := func(key, value string, hits uint64) {
		t.Helper()
		before := h.Stats().CacheHits
		v, ok, err := h.Get(3, []byte(key))
		require.NoError(t, err)
		require.Equal(t, value != "", ok)
		require.Equal(t, value, string(v.Value))
		require.Equal(t, hits, h.Stats().CacheHits-before)
	}
	h.Write(3, storetest.Put(1, 1, "a", "1"), storetest.Put(2, 1, "b", "1"), storetest.Put(3, 1, "c", "1"))
	read("a", "1", 1)
	require.NoError(t, h.Flush())
	for _, key := range []string{"a", "b"} {
		read(key, "1", 0)
		read(key, "1", 1)
	}
	deletion := storetest.Put(6, 1, "b", "")
	deletion.Op, deletion.Value = entry.OpDelete, nil
	h.Write(3, storetest.Put(4, 1, "a", "2"), storetest.Put(5, 1, "c", "2"), deletion)
	read("a", "2", 1)
	read("b", "", 1)
	require.NoError(t, h.Flush())
	read("a", "2", 0)
	read("b", "", 0)
	read("c", "2", 0)
	writeAsPrimary(t, h, 3, storetest.Put(7, 1, "a", "3"), storetest.Put(8, 1, "d", "3"))
	require.NoError(t, h.Flush())
	read("a", "3", 1)
	read("d", "3", 1)
}

func writeAsPrimary(t *testing.T, h *storetest.Handle, p ring.PartitionID, entries ...*entry.Entry) {
	require.NoError(t, h.Await(h.Log(p, entries...)))
	for _, e := range entries {
		require.NoError(t, h.Apply([]store.Applied{{Partition: p, Entry: e, ReadHere: true}}))
	}
}

func TestUncacheFreesOnlyItsPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := cachedStore(t, 1<<20)
		for p := range ring.PartitionID(2) {
			writeAsPrimary(t, h, p, storetest.Put(1, 1, "flushed", "1"))
		}
		require.NoError(t, h.Flush())
		for p := range ring.PartitionID(2) {
			writeAsPrimary(t, h, p, storetest.Put(2, 1, "staged", "1"))
		}
		h.Uncache(0)
		<-time.After(3 * time.Second) // half of the cache goes after 2 s
		require.NoError(t, h.Flush())
		for p := range ring.PartitionID(2) {
			for _, key := range []string{"flushed", "staged"} {
				before := h.Stats().CacheHits
				v, _, err := h.Get(p, []byte(key))
				require.NoError(t, err)
				require.Equal(t, "1", string(v.Value))
				require.EqualValues(t, p, h.Stats().CacheHits-before, "%s of partition %d", key, p)
			}
		}
	})
}

// A purge passes over the whole cache, so it waits the longer the less it would free.
func TestHandoversShareAPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 40
		h := cachedStore(t, 1<<20)
		for p := range ring.PartitionID(partitions) {
			writeAsPrimary(t, h, p, storetest.Put(1, 1, "key", "1"))
		}
		require.NoError(t, h.Flush())
		cached := func() (count int) {
			for p := range ring.PartitionID(partitions) {
				if _, _, _, known := h.InMemory(p, []byte("key"), true); known {
					count++
				}
			}
			return count
		}
		passes := 0
		for p := range ring.PartitionID(partitions / 2) {
			before := cached()
			h.Uncache(p)
			<-time.After(500 * time.Millisecond)
			if cached() < before {
				passes++
			}
		}
		require.Equal(t, 2, passes)
		<-time.After(time.Minute)
		require.Equal(t, partitions/2, cached())
	})
}

func TestRepeatedMissesWarmAPartitionThatFits(t *testing.T) {
	const keys = 300 // they take several batches
	for _, c := range []struct {
		name             string
		cache            int64
		misses, warmKeys int
	}{
		{"it fits", 32 << 20, 8, keys},
		{"few misses", 32 << 20, 7, 7},
		{"the cache holds few such partitions", 2 << 20, 8, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, values := cachedStore(t, c.cache), make([]string, keys)
			write := func(seq, i int) {
				value := make([]byte, 1000)
				_, err := cryptorand.Read(value)
				require.NoError(t, err)
				values[i] = string(value)
				h.Write(3, storetest.Put(uint64(seq), 1, fmt.Sprint(i), values[i]))
			}
			hits := func(count int) int {
				before := h.Stats().CacheHits
				for i := range count {
					v, _, err := h.Get(3, fmt.Append(nil, i))
					require.NoError(t, err)
					require.Equal(t, values[i], string(v.Value), c.name)
				}
				return int(h.Stats().CacheHits - before)
			}
			for i := range keys {
				write(i+1, i)
			}
			require.NoError(t, h.Flush())
			require.Zero(t, hits(c.misses), c.name)
			<-time.After(time.Second) // the job pauses
			cached := 0
			for i := range keys {
				if _, _, _, known := h.InMemory(3, fmt.Append(nil, i), true); known {
					cached++
				}
			}
			require.Equal(t, c.warmKeys, cached, c.name)

			write(keys+1, keys-1)
			require.NoError(t, h.Flush())
			hits(keys) // a warmed value gives way to a newer one
		})
	}
}

// TestCachedReadsAreNeverOld checks that a read returns no older value than the one that was applied when the read
// began. Meanwhile others read, write and delete the keys, and the cache evicts values.
func TestCachedReadsAreNeverOld(t *testing.T) {
	slowtest.Mark(t)
	for _, bytes := range []int64{2 << 10, 1 << 20} {
		t.Run(fmt.Sprint(bytes), func(t *testing.T) { readWhileApplied(t, cachedStore(t, bytes)) })
	}
}

func readWhileApplied(t *testing.T, h *storetest.Handle) {
	const keys, partition, rounds = 12, 3, 5000
	var applied [keys]atomic.Uint64 // per key, the seq of the newest entry that is known to be applied
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for i, last := 0, 0; last < 2*keys; i++ { // after the last write, two more reads of each key
				select {
				case <-done:
					last++
				default:
				}
				runtime.Gosched() // otherwise the writer waits for a processor at each step
				k := i % keys
				least := applied[k].Load()
				v, ok, err := h.Get(partition, fmt.Appendf(nil, "key-%d", k))
				if err != nil {
					t.Error(err)
					return
				}
				// Entries with an even seq delete the key. Those with an odd seq write it as the value.
				if ok && (v.Version < least || string(v.Value) != fmt.Sprint(v.Version)) {
					t.Errorf("key %d: found version %d with value %q after %d was applied", k, v.Version, v.Value, least)
					return
				}
			}
		})
	}
	rng := rand.New(rand.NewPCG(1, 2))
	seq := uint64(0)
	for range rounds {
		var batch []*entry.Entry
		newest := map[int]uint64{}
		for range 1 + rng.IntN(3) {
			seq++
			k := rng.IntN(keys)
			e := storetest.Put(seq, 1, fmt.Sprintf("key-%d", k), fmt.Sprint(seq))
			if seq%2 == 0 {
				e.Op, e.Value = entry.OpDelete, nil
			}
			batch, newest[k] = append(batch, e), seq
		}
		h.Write(partition, batch...)
		if rng.IntN(8) == 0 {
			require.NoError(t, h.Flush())
		}
		for k, at := range newest {
			applied[k].Store(at)
		}
	}
	close(done)
	readers.Wait()
	s := h.Stats()
	require.Positive(t, s.CacheHits)
	require.Positive(t, s.CacheMisses)
	for k := range keys {
		v, ok, err := h.Get(partition, fmt.Appendf(nil, "key-%d", k))
		require.NoError(t, err)
		require.Equal(t, applied[k].Load()%2 == 1, ok, "key %d", k)
		if ok {
			require.Equal(t, applied[k].Load(), v.Version)
		}
	}
}
