package account

import (
	"math"
	"time"
)

// All partitions share one log. So from the first write to a moving partition on, the move keeps everything that clients write to the
// node. The slower the move is, the more it keeps. Its headroom is what it could keep before the disk is low:
//
//   - Up to a quarter of the headroom, only the limits set its rate.
//   - From there on, it hurries: it sends as fast as it must to end within half of the headroom, whatever the limits are.
//   - Beyond the headroom, it is abandoned. Its next attempt hurries from the start.
const (
	// A disk is low below lowDiskReserveFactor times its reserve. That is the coordinators' default.
	lowDiskReserveFactor = 2
	// On a large disk, a move has at most this headroom, because the log's index takes memory, and a start replays the
	// log. Beyond it, only a move that has not gained on the writes for stuckMoveTimeout is abandoned.
	maxHeadroom, stuckMoveTimeout = 8 << 30, time.Minute
)

// diskSpace is the state of the disk.
type diskSpace struct{ free, reserve float64 }

func diskSpaceOf(s Store) diskSpace {
	free, reserve, ok := s.Space()
	if !ok {
		return diskSpace{math.Inf(1), float64(reserve)}
	}
	return diskSpace{float64(free), float64(reserve)}
}

// headroom returns how much a move may keep. Moves must also end on a disk that is low without them, because they
// relieve it. There, a move gets half of what is left above the reserve, and at least about what the log keeps in any
// case.
func (s diskSpace) headroom(m *move) float64 {
	without := s.free + float64(m.retainedBytes)
	return max(without-lowDiskReserveFactor*s.reserve, (without-s.reserve)/2, s.reserve/2)
}

func (s diskSpace) shouldAbandon(m *move, now time.Time) bool {
	return float64(m.retainedBytes) > s.headroom(m) || m.retainedBytes > maxHeadroom && now.Sub(m.lagShrankAt) > stuckMoveTimeout
}

// minRate returns the bytes a second that a move needs for the sake of the disk; 0: any rate will do. It may be
// infinite.
func (s diskSpace) minRate(m *move) float64 {
	kept, half := float64(m.retainedBytes), min(s.headroom(m), maxHeadroom)/2
	switch {
	case m.pinsLog && m.abandonCount > 0, kept >= half:
		return math.Inf(1)
	case kept < half/2:
		return 0
	}
	return float64(m.remainingBytes())*m.retainedGrowthRate.perSecond()/(half-kept) + m.writeRate.perSecond()
}
