package store

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// spaceEvery is how old the free space in the statistics may be.
const spaceEvery = time.Second

// space knows how much of the disk is free. It asks the disk whenever the store has created a file or completed a
// flush. Other goroutines read the result without a lock.
type space struct {
	fs      vfs.FS
	dir     string
	dataDir string // may be on another disk than dir
	reserve uint64
	segment uint64 // Options.SegmentBytes
	onFull  func() // called each time the disk is found to be full
	onLow   func() // called when a disk that had room is found to be low
	opened  time.Time

	asked        atomic.Int64 // nanoseconds since opened
	free         atomic.Uint64
	full         atomic.Bool
	crampedUntil atomic.Int64 // nanoseconds since opened
}

// ask asks the disk how much is free.
func (s *space) ask() {
	s.asked.Store(int64(time.Since(s.opened)))
	usage, err := s.fs.GetDiskUsage(s.dir)
	if data, err := s.fs.GetDiskUsage(s.dataDir); err == nil { // a new store has no such directory yet
		usage.AvailBytes = min(usage.AvailBytes, data.AvailBytes)
	}
	if err != nil {
		usage.AvailBytes = 0 // unknown, which does not count as full
	}
	full := err == nil && usage.AvailBytes < s.reserve
	hadRoom := !s.scarce()
	s.free.Store(usage.AvailBytes)
	s.full.Store(full)
	if full {
		s.onFull()
	} else if hadRoom && s.low() {
		s.onLow()
	}
}

// freeBytes returns how much is free; 0: unknown. If the last answer is older than spaceEvery, it asks the disk again.
func (s *space) freeBytes() uint64 {
	asked := s.asked.Load()
	now := int64(time.Since(s.opened))
	if now-asked >= int64(spaceEvery) && s.asked.CompareAndSwap(asked, now) {
		s.ask()
	}
	return s.free.Load()
}

// Exhausted reports whether a full disk has less than half of Options.ReserveBytes free. Like Full, it does no I/O.
func (d *disk) Exhausted() bool {
	return d.space.full.Load() && d.space.free.Load() < d.space.reserve/2
}

// The coordinators count a disk as low until 320 MiB have been free for some seconds. So the store's limit lies above that, by
// what the log grows between two flushes. With the default segments it is 384 MiB, also if small memtables make the reserve small.
const lowReserves, lowSegments = 3, 24

// scarce reports whether the disk is low, or its free space is unknown. Then nothing that frees space waits.
func (s *space) scarce() bool {
	return s.free.Load() < max(lowReserves*s.reserve, lowSegments*s.segment)
}

// low reports whether the disk is known to be low. Then the store also gives up history and work for space. A full disk is low.
func (s *space) low() bool { return s.full.Load() || s.free.Load() > 0 && s.scarce() }

// margin returns how much a compaction leaves free for flushes. If the disk has room for a new segment of the log, that stays too.
func (s *space) margin() uint64 {
	free, forFlushes := s.free.Load(), s.segment/rewriteMargin
	if free < s.segment+2*forFlushes {
		return forFlushes
	}
	return min(max(free/4, s.segment+forFlushes), 2*s.segment)
}

// roomAbove asks how much the disk of the tables has free beyond leave. If that is unknown, there is no limit.
func (s *space) roomAbove(leave uint64) uint64 {
	usage, err := s.fs.GetDiskUsage(s.dataDir)
	if err != nil {
		return math.MaxUint64
	}
	return max(usage.AvailBytes, leave) - leave
}

// crampedFor is how long compactions and flushes pause after a compaction had no room. Each flush adds a run to level 0, so
// the deletes of about two minutes can arrive before the store has to stop (lastSublevels).
const crampedFor = 10 * time.Second

// noteCramped says that a compaction had no room. It reports whether that had happened in the last minute, too.
func (s *space) noteCramped() (again bool) {
	now := time.Since(s.opened)
	before := time.Duration(s.crampedUntil.Swap(int64(now + crampedFor)))
	return before != 0 && now < before+time.Minute
}

// cramped returns how long the pause after a compaction without room still lasts.
func (s *space) cramped() time.Duration {
	return max(time.Duration(s.crampedUntil.Load())-time.Since(s.opened), 0)
}
