package cold

import "sync"

const (
	streamBits = 13
	// A stream has at least streamReads adjacent reads. Two random reads are too often adjacent by chance.
	streamReads = 3
	// A stream's run ends if the store makes pauseReads other reads before its next one. A piece would not last so long.
	pauseReads = 256
	// A run is long from windowBytes on. Shorter ones read so far ahead into the page cache, which has room for the
	// thousand slow streams of an export.
	windowBytes = 32 << 10
	mostTrust   = 8
	// A region of a file, as long as a piece, is crowded if it has crowdedJumps of the last recentJumps.
	crowdedJumps, recentJumps = 4, 32
)

// streams finds sequential reads among all reads of a store. Linux follows only one stream for each open file, and
// Pebble only the reads of one iterator. But a long job opens many iterators, and reads many partitions of one table.
type streams struct {
	mu    sync.Mutex
	slots []stream // by the hash of next; a collision only ends a stream
	clock uint64   // counts reads
	// trust is the number of short runs that get a piece. Each long run adds two. So a job that reads whole partitions
	// gets a piece at the start of each, and listings of a few keys get none.
	trust int

	jumps  [recentJumps]uint64 // the regions of the last misses that began a stream
	jumped int
}

type stream struct {
	next  uint64 // the file and offset at which it continues
	reads int
	run   int    // bytes
	seen  uint64 // the clock after its last read
}

func (s *streams) slot(next uint64) *stream {
	if s.slots == nil {
		s.slots = make([]stream, 1<<streamBits)
	}
	const golden = 0x9E3779B97F4A7C15
	return &s.slots[next*golden>>(64-streamBits)]
}

// begin returns the stream that a read continues, or a new one. The caller passes it to end after the read.
func (s *streams) begin(file uint64, offset int64) stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := stream{next: file + uint64(offset)}
	if known := s.slot(one.next); known.next == one.next {
		one, *known = *known, stream{}
	}
	if s.clock-one.seen > pauseReads {
		one.run = 0
	}
	one.reads++
	return one
}

func (s *streams) end(one stream, length int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if one.reads >= streamReads && one.run < windowBytes && one.run+length >= windowBytes {
		s.trust = min(s.trust+2, mostTrust)
	}
	s.clock++
	one.next, one.run, one.seen = one.next+uint64(length), one.run+length, s.clock
	*s.slot(one.next) = one
}

// ahead returns how many bytes a stream should read when it misses the page cache.
func (s *streams) ahead(one stream) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case one.reads >= streamReads && one.run >= windowBytes:
		return PieceBytes
	case one.run > 0 && s.trust > 0:
		s.trust--
		return PieceBytes
	case one.reads >= streamReads:
		return windowBytes
	}
	return 0
}

// crowds notes a miss that begins a stream, and reports whether it makes its region crowded. Scans of many small
// partitions do that, and so do scans backwards, although none of their streams is long.
func (s *streams) crowds(file uint64, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	region, count := file+uint64(offset/PieceBytes), 0
	s.jumps[s.jumped], s.jumped = region, (s.jumped+1)%recentJumps
	for _, other := range &s.jumps {
		if other == region {
			count++
		}
	}
	return count == crowdedJumps
}
