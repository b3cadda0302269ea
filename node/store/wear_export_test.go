package store

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/ring"
)

// ExpiryRecords returns the number of X records in Pebble.
func ExpiryRecords(s Store) (n int, err error) {
	iter, err := s.(*diskStore).db.NewIter(&pebble.IterOptions{LowerBound: []byte{keySpaceExpiry}, UpperBound: []byte{keySpaceExpiry + 1}})
	if err != nil {
		return 0, err
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		n++
	}
	return n, iter.Close()
}

// AddExpiryRecord adds an X record without a value, as earlier releases have left them.
func AddExpiryRecord(s Store, p ring.PartitionID, millis uint64, key string) error {
	d := s.(*diskStore)
	return d.db.Set(appendExpiryKey(nil, p, d.generation(p), millis, []byte(key)), nil, pebble.NoSync)
}

// BlockReads returns how many blocks Pebble has looked up in its cache.
func BlockReads(s Store) int64 {
	m := s.(*diskStore).db.Metrics()
	return m.BlockCache.Hits + m.BlockCache.Misses
}

// TableIterators returns how many iterators over tables are open.
func TableIterators(s Store) int64 { return s.(*diskStore).db.Metrics().TableIters }

// KeepTombstones takes a Pebble snapshot, so that no compaction removes later tombstones.
func KeepTombstones(s Store) (release func() error) { return s.(*diskStore).db.NewSnapshot().Close }

// CompactAll has Pebble rewrite all data, so that small partitions share a table.
func CompactAll(s Store) error {
	return s.(*diskStore).db.Compact(context.Background(), []byte{0}, []byte{0xff}, false)
}
