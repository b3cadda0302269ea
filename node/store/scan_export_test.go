package store

import "context"

// StopIndexer ends the store's indexer, and returns a function that runs its next round.
func StopIndexer(s Store) (learn func() error) {
	x := &s.(*diskStore).indexer
	x.close()
	return func() error { return x.fillIndex(context.Background()) }
}

// CacheBytes returns the memory of the index, and the limit of the value cache.
func CacheBytes(s Store) (index, values int64) {
	d := s.(*diskStore)
	return int64(d.rangeIndex.Bytes()), int64(d.cache.cache.GetMaximum())
}

// StagedKeys returns the number of keys that are not flushed to Pebble.
func StagedKeys(s Store) (keys int) {
	staged := &s.(*diskStore).staged
	staged.mu.RLock()
	defer staged.mu.RUnlock()
	for i := range staged.partitions {
		keys += len(staged.partitions[i].values)
	}
	return keys
}
