package store

import (
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/maypok86/otter/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/ring"
)

const (
	// maxCachedValueBytes limits the size of a cached value. A larger one costs little more to read from Pebble's block
	// cache, and would push out many small ones.
	maxCachedValueBytes = 16 << 10
	cacheEntryOverhead  = 192 // approximate cost of a cached value, without its bytes and its key
)

// valueCache caches values that were read from Pebble, so that a read need not search each level of Pebble again. A cached
// value is always the one that a read of Pebble would find. Newer values are staged (staged.go), where reads look
// first. Three rules ensure this:
//
//   - After staged data of a partition is flushed to Pebble, the partition's counter rises. Then the flushed keys are
//     stored here if this node serves the partition's reads, and otherwise removed (updateAfterFlush). Only then are
//     they no longer staged.
//   - A read loads the counter before it looks in the staged data. It caches what it finds in Pebble only if the
//     counter is still the same (fill). So a value that is cached after the counter rises is as new as the flushed
//     data. One that is cached before is updated.
//   - A cached key belongs to one generation of the partition's data. A read uses the same generation for the cache and
//     for Pebble. Generations only rise, so values of an earlier generation are never found again.
//
// All readers share the cached values and must not modify them.
type valueCache struct {
	cache *otter.Cache[cacheKey, Value] // nil: none

	hits, misses atomic.Uint64

	flushCountMu sync.RWMutex // held shared while a read caches a value, and exclusively while a counter rises
	flushCounts  [ring.MaxPartitions]atomic.Uint64
	// everCached is set once a value of a partition was cached. Followers are seldom read, so their flushes can skip the cache.
	everCached [ring.MaxPartitions]atomic.Bool
}

type cacheKey struct {
	generationID uint64 // partition and generation
	key          string
}

func (c *valueCache) init(bytes int64) {
	if bytes < 0 {
		return
	}
	c.cache = otter.Must(&otter.Options[cacheKey, Value]{
		MaximumWeight: uint64(bytes),
		Weigher:       cacheWeight,
		Executor:      func(work func()) { work() }, // runs in the calling goroutine
	})
}

func (c *valueCache) setCapacity(bytes int64) {
	if c.cache != nil {
		c.cache.SetMaximum(uint64(bytes))
	}
}

// warmingRoom returns how much of the cache one partition may take before reads have asked for its values: a share of
// its capacity if that is unused, and otherwise 0.
func (c *valueCache) warmingRoom() int {
	if c.cache == nil {
		return 0
	}
	capacity := int(c.cache.GetMaximum())
	if room := capacity / minWarmPartitions; capacity-int(c.cache.WeightedSize()) >= room {
		return room
	}
	return 0
}

func cacheWeight(k cacheKey, v Value) uint32 {
	bytes := cacheEntryOverhead + len(k.key) + len(v.Value) + len(v.Attributes.ContentType) + len(v.Attributes.ContentEncoding)
	for _, pair := range v.Attributes.Metadata {
		bytes += len(pair.Name) + len(pair.Value) + 32
	}
	return uint32(bytes)
}

func makeGenerationID(p ring.PartitionID, generation uint32) uint64 {
	return uint64(p)<<32 | uint64(generation)
}

// unsafeCacheKey returns a cache key that shares the memory of key, for calls that do not keep it.
func unsafeCacheKey(p ring.PartitionID, generation uint32, key []byte) cacheKey {
	return cacheKey{generationID: makeGenerationID(p, generation), key: unsafe.String(unsafe.SliceData(key), len(key))}
}

// flushCount returns the counter of p: how often its staged data was flushed to Pebble.
func (c *valueCache) flushCount(p ring.PartitionID) uint64 {
	if p >= ring.MaxPartitions {
		return 0
	}
	return c.flushCounts[p].Load()
}

func (c *valueCache) get(key cacheKey) (Value, bool) {
	if c.cache == nil {
		return Value{}, false
	}
	return c.cache.GetIfPresent(key)
}

// fill caches a value that a read has found in Pebble, unless the counter of its partition is no longer equal to
// changes. It reports whether the cache is for such values.
func (c *valueCache) fill(p ring.PartitionID, key cacheKey, v *Value, changes uint64) (cacheable bool) {
	if c.cache == nil || p >= ring.MaxPartitions || v.Value == nil || len(v.Value) > maxCachedValueBytes {
		return false
	}
	c.flushCountMu.RLock()
	defer c.flushCountMu.RUnlock()
	if c.flushCounts[p].Load() == changes {
		if !c.everCached[p].Load() { // write only once, because other goroutines read it all the time
			c.everCached[p].Store(true)
		}
		key.key = strings.Clone(key.key)
		c.cache.Set(key, *v)
	}
	return true
}

// updateAfterFlush updates the cache after staged data of a partition was flushed to Pebble. records contains the encoded
// values by key; nil: deleted. Unless servesReads is set, it only removes keys: an update would count as a use.
func (c *valueCache) updateAfterFlush(
	p ring.PartitionID, generation uint32, records map[string][]byte, servesReads bool,
) error {
	c.flushCountMu.Lock()
	c.flushCounts[p].Add(1)
	c.flushCountMu.Unlock()
	if c.cache == nil || !servesReads && !c.everCached[p].Load() {
		return nil
	}
	c.everCached[p].Store(true)
	var dataKey []byte
	for key, record := range records {
		at := cacheKey{generationID: makeGenerationID(p, generation), key: key}
		old, ok := c.cache.GetEntryQuietly(at)
		switch {
		case ok:
			at = old.Key
		case servesReads && record != nil && !isSeparated(record):
			at.key = strings.Clone(key)
		default:
			continue
		}
		if !servesReads || len(record) == 0 ||
			knob.Exceeds("store.cached-value", len(record), maxCachedValueBytes) || isSeparated(record) {
			c.cache.Invalidate(at)
			continue
		}
		var v Value
		dataKey = append(appendPrefix(dataKey[:0], keySpaceData, p, generation), key...)
		if err := decodeValue(dataKey, record, &v); err != nil {
			return err
		}
		v.Value = cloneBytes(v.Value)
		c.cache.Set(at, v)
	}
	return nil
}
