package survey

import "github.com/kringdb/kring/node/store"

// Pebble puts each block that an iterator reads into its cache, and has no option against that. If a survey read all partitions, it would
// fill the cache and evict the blocks of clients. But the hash makes most partitions alike. So a survey reads a few of each kind, and
// derives the sizes of the others. A hash tag or a hot key gives its partition other traits, so the survey reads that partition.
//
// Equal traits do not prove equal sizes. After a restart, a hash tag stays unseen if it takes under an eighth of its partition's space on
// disk, however well it is compressed.

const (
	minSimilarSamples = 3   // samples that must agree on a size
	minSampleRecords  = 128 // with fewer records, chance decides a partition's size
	// Samples that a survey keeps; it reads in the order of the drift, so the newest are the most similar.
	maxSamples = 64
)

// traits are what a node knows about a partition without reading it.
type traits struct {
	previousBytes, driftBytes uint64 // the last size, or 0, and by how much it may be wrong
	writtenBytes, changes     uint64 // both count since that size
	diskBytes, valueFileBytes uint64
}

// sizeSample is a partition that the present survey has read.
type sizeSample struct {
	traits
	store.Measured
}

// resembles reports whether no trait differs by more than a size may be wrong.
func (s *sizeSample) resembles(t traits) bool {
	bytes := max(absDiff(s.previousBytes, t.previousBytes), absDiff(s.writtenBytes, t.writtenBytes), absDiff(s.valueFileBytes, t.valueFileBytes))
	return bytes <= s.Bytes/toleranceDivisor && absDiff(s.changes, t.changes) <= s.Records/toleranceDivisor && absDiff(s.diskBytes, t.diskBytes) <= s.diskBytes/toleranceDivisor
}

type sizeSamples []sizeSample

func (all *sizeSamples) add(t traits, m store.Measured) {
	if m.Records >= minSampleRecords {
		*all = append((*all)[max(len(*all)+1-maxSamples, 0):], sizeSample{t, m})
	}
}

// estimateSize returns the size of a partition from the samples that resemble it. It returns false if they are too
// few, or disagree.
func (all *sizeSamples) estimateSize(t traits) (store.Measured, bool) {
	var sum store.Measured
	var count, most uint64
	least := ^uint64(0)
	for _, r := range *all {
		if r.resembles(t) {
			scale := float64(t.previousBytes+t.driftBytes+1) / float64(r.previousBytes+r.driftBytes+1)
			bytes := uint64(scale * float64(r.Bytes))
			sum.Bytes, sum.Records = sum.Bytes+bytes, sum.Records+uint64(scale*float64(r.Records))
			count, least, most = count+1, min(least, bytes), max(most, bytes)
		}
	}
	if count < minSimilarSamples || most-least > 2*least/toleranceDivisor { // each may be wrong in either direction
		return store.Measured{}, false
	}
	return store.Measured{Bytes: sum.Bytes / count, Records: sum.Records / count}, true
}
