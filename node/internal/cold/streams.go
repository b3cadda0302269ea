package cold

import (
	"sync"
	"time"
)

const (
	streamBits = 13
	// A stream has at least streamReads adjacent reads. Two random reads are too often adjacent by chance.
	streamReads = 3
	// A stream's window is what it reads in windowTime, and at most what it has read so far. So the
	// thousand slow streams of an export fit into the page cache, and a short stream wastes little.
	leastWindow, mostWindow = 32 << 10, 2 << 20
	windowTime              = 200 * time.Millisecond
)

// streams finds sequential reads among all reads of a store. Linux follows only one stream for each open file, and
// Pebble only the reads of one iterator. But a long job opens many iterators, and reads many partitions of one table.
type streams struct {
	mu    sync.Mutex
	slots []stream // by the hash of next; a collision only ends a stream
}

type stream struct {
	next       uint64 // the file and offset at which it continues
	reads      int
	first      int64 // offset
	prefetched int64 // offset of the end
	began      time.Duration
}

func (s *streams) slot(next uint64) *stream {
	const golden = 0x9E3779B97F4A7C15
	return &s.slots[next*golden>>(64-streamBits)]
}

// advance notes a read, and returns the range to prefetch, which may be empty. from is the end of what was prefetched
// earlier, or offset.
func (s *streams) advance(file uint64, offset, length int64, now time.Duration) (from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.slots == nil {
		s.slots = make([]stream, 1<<streamBits)
	}
	one := stream{next: file + uint64(offset), first: offset, began: now}
	if known := s.slot(one.next); known.next == one.next {
		one, *known = *known, stream{}
	}
	one.next += uint64(length)
	one.reads++
	from = max(one.prefetched, offset)
	one.prefetched = from
	end := offset + length
	growth := min(1, float64(windowTime)/float64(now-one.began+1))
	window := min(max(int64(growth*float64(end-one.first)), leastWindow), mostWindow)
	switch {
	case one.reads >= streamReads && from < end+window/2:
		// Streams that overlap end at the same offsets. Otherwise each would add a small read of its own.
		one.prefetched = (end + window + leastWindow - 1) / leastWindow * leastWindow
	case length > prefetchAtOnce: // the disk gets all parts of a large read at once
		one.prefetched = max(from, end)
	}
	*s.slot(one.next) = one
	return from, one.prefetched
}
