package cold

import "sync"

const (
	slotBits = 13
	// A stream has at least minSequentialReads adjacent reads. Two random reads are too often adjacent by chance.
	minSequentialReads = 3
	// A stream's run ends if the store makes maxInterleavedReads other reads before its next one. A piece would not last so long.
	maxInterleavedReads = 256
	// A run is long from readaheadWindowBytes on. Shorter ones read so far ahead into the page cache, which has room for the
	// thousand slow streams of an export.
	readaheadWindowBytes = 32 << 10
	maxReadaheadCredits  = 8
	// A region of a file, as long as a piece, is hot if it has hotRegionSeeks of the last seekHistorySize seeks.
	hotRegionSeeks, seekHistorySize = 4, 32
)

// readaheadDetector finds sequential reads among all reads of a store. Linux follows only one stream for each open file, and
// Pebble only the reads of one iterator. But a long job opens many iterators, and reads many partitions of one table.
type readaheadDetector struct {
	mu        sync.Mutex
	slots     []sequentialRead // indexed by the hash of nextPosition; a collision only ends a stream
	readCount uint64
	// readaheadCredits is the number of short runs that get a piece. Each long run adds two. So a job that reads whole partitions
	// gets a piece at the start of each, and listings of a few keys get none.
	readaheadCredits int

	recentSeeks   [seekHistorySize]uint64 // the regions of the last misses that began a stream
	nextSeekIndex int
}

type sequentialRead struct {
	nextPosition   uint64 // the file and offset at which it continues
	reads          int
	runBytes       int
	lastReadNumber uint64 // readCount after its last read
}

func (d *readaheadDetector) slot(next uint64) *sequentialRead {
	if d.slots == nil {
		d.slots = make([]sequentialRead, 1<<slotBits)
	}
	const golden = 0x9E3779B97F4A7C15
	return &d.slots[next*golden>>(64-slotBits)]
}

// beginRead returns the stream that a read continues, or a new one. The caller passes it to endRead after the read.
func (d *readaheadDetector) beginRead(file uint64, offset int64) sequentialRead {
	d.mu.Lock()
	defer d.mu.Unlock()
	one := sequentialRead{nextPosition: file + uint64(offset)}
	if known := d.slot(one.nextPosition); known.nextPosition == one.nextPosition {
		one, *known = *known, sequentialRead{}
	}
	if d.readCount-one.lastReadNumber > maxInterleavedReads {
		one.runBytes = 0
	}
	one.reads++
	return one
}

func (d *readaheadDetector) endRead(one sequentialRead, length int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if one.reads >= minSequentialReads && one.runBytes < readaheadWindowBytes && one.runBytes+length >= readaheadWindowBytes {
		d.readaheadCredits = min(d.readaheadCredits+2, maxReadaheadCredits)
	}
	d.readCount++
	one.nextPosition, one.runBytes, one.lastReadNumber = one.nextPosition+uint64(length), one.runBytes+length, d.readCount
	*d.slot(one.nextPosition) = one
}

// readaheadBytes returns how many bytes a stream should read when it misses the page cache.
func (d *readaheadDetector) readaheadBytes(one sequentialRead) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case one.reads >= minSequentialReads && one.runBytes >= readaheadWindowBytes:
		return PieceBytes
	case one.runBytes > 0 && d.readaheadCredits > 0:
		d.readaheadCredits--
		return PieceBytes
	case one.reads >= minSequentialReads:
		return readaheadWindowBytes
	}
	return 0
}

// seekMakesRegionHot records a miss that begins a stream, and reports whether it makes its region hot. Scans of many
// small partitions do that, and so do scans backwards, although none of their streams is long.
func (d *readaheadDetector) seekMakesRegionHot(file uint64, offset int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	region, count := file+uint64(offset/PieceBytes), 0
	d.recentSeeks[d.nextSeekIndex], d.nextSeekIndex = region, (d.nextSeekIndex+1)%seekHistorySize
	for _, other := range &d.recentSeeks {
		if other == region {
			count++
		}
	}
	return count == hotRegionSeeks
}
