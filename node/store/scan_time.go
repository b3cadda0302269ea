package store

import "time"

// On a slow disk, each value can take a read of its own, and each folder a seek in every partition. A scan that ran
// into its deadline would drop all that it has read, and so would its retry. So each of its two phases, the first fill
// of all sources and their merge, stops reading in time.

// minReadAheadDuration is how long a phase may read beyond the bytes that are needed now.
const minReadAheadDuration = 200 * time.Millisecond

// phaseLimits has the times at which a phase stops reading. The zero value has no limits.
type phaseLimits struct {
	readAheadEnd time.Time // applies once it has the needed bytes
	end          time.Time
	slice        time.Duration // for one fill after readAheadEnd
}

// beginPhase gives a phase half of the time that is left. Reading ahead saves later seeks, so it may take as long as
// the seeks of this scan have.
func (s *scan) beginPhase(seeksTook time.Duration) {
	if s.Deadline.IsZero() {
		return
	}
	now := time.Now()
	half := s.Deadline.Sub(now) / 2
	s.limits = phaseLimits{
		readAheadEnd: now.Add(min(max(seeksTook, minReadAheadDuration), half)), end: now.Add(half),
		slice: half / time.Duration(4*max(len(s.sources), 1)),
	}
}

func (s *scan) isLate() bool { return !s.limits.end.IsZero() && !time.Now().Before(s.limits.end) }

// hasReadEnough reports whether a scan with so many bytes must stop reading. Only a cold disk costs a look at the
// clock.
func (s *scan) hasReadEnough(bytes int) bool {
	switch {
	case s.limits.end.IsZero() || !s.store.device.Cold():
		return false
	case bytes >= s.Bytes-s.ReadAheadBytes:
		return !time.Now().Before(s.limits.readAheadEnd)
	}
	return s.isLate()
}

// chargeValueRead follows a fill's read of a value file, and reports whether the fill must end. Once such reads have
// taken a while, the scan is costly, and each fill gets a slice of the time: the merge needs keys of all sources.
func (s *scan) chargeValueRead(sliceEnd *time.Time) (usedUp bool) {
	if !s.hasReadEnough(s.Bytes) {
		return false
	}
	s.pacer.costSincePause += costPerPause
	now := time.Now()
	if sliceEnd.IsZero() {
		*sliceEnd = now.Add(s.limits.slice)
	}
	return !now.Before(*sliceEnd)
}
