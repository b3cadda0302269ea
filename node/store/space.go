package store

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/dbsize"
)

// spaceRefreshInterval is how old the free space in the statistics may be.
const spaceRefreshInterval = time.Second

// diskSpace knows how much of the disk is free. It asks the disk whenever the store has created a file or completed a
// flush. Other goroutines read the result without a lock.
type diskSpace struct {
	dbSize dbsize.Meter

	fs           vfs.FS
	dir          string
	dataDir      string // may be on another disk than dir
	reserveBytes uint64
	segmentBytes uint64 // Options.SegmentBytes
	onFull       func() // called each time the disk is found to be full
	onLow        func() // called when a disk that had room is found to be low
	openedAt     time.Time

	lastRefreshNanos  atomic.Int64 // nanoseconds since openedAt
	free              atomic.Uint64
	full              atomic.Bool
	backoffUntilNanos atomic.Int64 // nanoseconds since openedAt
}

// refresh asks the disk how much is free.
func (s *diskSpace) refresh() {
	s.lastRefreshNanos.Store(int64(time.Since(s.openedAt)))
	usage, err := s.fs.GetDiskUsage(s.dir)
	if data, err := s.fs.GetDiskUsage(s.dataDir); err == nil { // a new store has no such directory yet
		usage.AvailBytes = min(usage.AvailBytes, data.AvailBytes)
	}
	if err != nil {
		usage.AvailBytes = 0 // unknown, which does not count as full
	}
	full := err == nil && usage.AvailBytes < s.reserveBytes
	hadRoom := !s.isLowOrUnknown()
	s.free.Store(usage.AvailBytes)
	s.full.Store(full)
	if full {
		s.onFull()
	} else if hadRoom && s.isLow() {
		s.onLow()
	}
}

// freeBytes returns how much is free; 0: unknown. If the last answer is older than spaceRefreshInterval, it asks the disk again.
func (s *diskSpace) freeBytes() uint64 {
	asked := s.lastRefreshNanos.Load()
	now := int64(time.Since(s.openedAt))
	if now-asked >= int64(spaceRefreshInterval) && s.lastRefreshNanos.CompareAndSwap(asked, now) {
		s.refresh()
	}
	return s.free.Load()
}

// Exhausted reports whether a full disk has less than half of Options.ReserveBytes free. Like Full, it does no I/O.
func (d *diskStore) Exhausted() bool {
	return d.space.full.Load() && d.space.free.Load() < d.space.reserveBytes/2
}

// The coordinators count a disk as low until 320 MiB have been free for some seconds. So the store's limit lies above that, by
// what the log grows between two flushes. With the default segments it is 384 MiB, also if small memtables make the reserve small.
const lowDiskReserves, lowDiskSegments = 3, 24

// isLowOrUnknown reports whether the disk is low, or its free space is unknown. Then nothing that frees space waits.
func (s *diskSpace) isLowOrUnknown() bool {
	return s.free.Load() < max(lowDiskReserves*s.reserveBytes, lowDiskSegments*s.segmentBytes)
}

// isLow reports whether the disk is known to be low. Then the store also gives up history and work for space. A full disk is low.
func (s *diskSpace) isLow() bool { return s.full.Load() || s.free.Load() > 0 && s.isLowOrUnknown() }

// compactionMargin returns how much a compaction leaves free for flushes. If the disk has room for a new segment of the log, that stays too.
func (s *diskSpace) compactionMargin() uint64 {
	free, forFlushes := s.free.Load(), s.segmentBytes/flushMarginDivisor
	if free < s.segmentBytes+2*forFlushes {
		return forFlushes
	}
	return min(max(free/4, s.segmentBytes+forFlushes), 2*s.segmentBytes)
}

// freeBytesAbove asks how much the disk of the tables has free beyond leave. If that is unknown, there is no limit.
func (s *diskSpace) freeBytesAbove(leave uint64) uint64 {
	usage, err := s.fs.GetDiskUsage(s.dataDir)
	if err != nil {
		return math.MaxUint64
	}
	return max(usage.AvailBytes, leave) - leave
}

// noSpaceBackoff is how long compactions and flushes pause after a compaction had no room. Each flush adds a run to level 0, so
// the deletes of about two minutes can arrive before the store has to stop (noSpaceFatalSublevels).
const noSpaceBackoff = 10 * time.Second

// startNoSpaceBackoff records that a compaction had no room. It reports whether that had happened in the last minute,
// too.
func (s *diskSpace) startNoSpaceBackoff() (again bool) {
	now := time.Since(s.openedAt)
	before := time.Duration(s.backoffUntilNanos.Swap(int64(now + noSpaceBackoff)))
	return before != 0 && now < before+time.Minute
}

// remainingBackoff returns how long the pause after a compaction without room still lasts.
func (s *diskSpace) remainingBackoff() time.Duration {
	return max(time.Duration(s.backoffUntilNanos.Load())-time.Since(s.openedAt), 0)
}
