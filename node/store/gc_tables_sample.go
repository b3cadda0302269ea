package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

// Pebble assumes that a tombstone covers a value of the average size. That hides large deleted values among small keys,
// and makes small ones among large values look worth a rewrite of the store. A delete cannot tell the size either,
// because it reads nothing. So the store picks random bytes of its tables, and looks up whether their keys still exist.
const (
	// A sample has up to maxSamplePicks·recordsPerPick records. Its error is about 3% of the tables' size.
	maxSamplePicks, recordsPerPick = 32, 8
	// Bytes of tables for each pick, so that a small store gets a small sample.
	minBytesPerPick = 32 << 10
)

// sampleGarbage estimates the bytes of deleted keys in these tables, and those that values have lost by shrinking.
// Other old versions come from writes, which make Pebble compact them.
func (d *diskStore) sampleGarbage(ctx context.Context, tables []pebble.SSTableInfo) (int64, error) {
	work := d.Pacer().NewWorker(pacer.ValueGC, func() pacer.Urgency { return pacer.UrgentIf(d.space.isLowOrUnknown()) })
	pause := func(int) error { work.Pause(ctx); return ctx.Err() }
	files := tablerepair.Tables{FS: d.options.FS, Dir: d.dataDir(), Options: d.pebbleOptions}
	stride := max(bytesOfTables(tables)/maxSamplePicks, minBytesPerPick)
	passed, garbage := rand.Int64N(stride), 0.0
	for i := range tables {
		passed += int64(tables[i].Size)
		picks := int(passed / stride)
		passed %= stride
		if picks == 0 {
			continue
		}
		sample, err := files.Table(uint64(tables[i].BackingSSTNum), pause).Sample(picks * recordsPerPick)
		if err != nil {
			return 0, err
		}
		shares := make([]float64, len(sample))
		err = d.device.Each(len(sample), func(i int) (err error) {
			shares[i], err = d.garbageRatio(sample[i])
			return err
		})
		if err != nil {
			return 0, err
		}
		for _, share := range shares {
			garbage += share * float64(stride) / recordsPerPick
		}
	}
	return int64(garbage), nil
}

// garbageRatio returns the part of a record that its key no longer needs. Deleted generations have a job of their own.
func (d *diskStore) garbageRatio(s tablerepair.SampledRecord) (float64, error) {
	hasGeneration := len(s.Key) >= dataKeyPrefixBytes && slices.Contains(generationKeySpaces[:], s.Key[0])
	if !hasGeneration || generationOf(s.Key) != d.generation(partitionOf(s.Key)) {
		return 0, nil
	}
	record, closer, err := d.excisions.Get(d.db, s.Key)
	if errors.Is(err, pebble.ErrNotFound) {
		return 1, nil
	}
	if err != nil {
		return 0, diskio.WrapPebbleError(err)
	}
	return max(1-float64(len(s.Key)+len(record))/float64(s.Bytes), 0), diskio.WrapPebbleError(closer.Close())
}

func bytesOfTables(tables []pebble.SSTableInfo) (bytes int64) {
	for i := range tables {
		bytes += int64(tables[i].Size)
	}
	return bytes
}
