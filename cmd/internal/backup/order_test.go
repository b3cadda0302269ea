package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
)

var clockErrors = []time.Duration{15 * time.Second, 45 * time.Second, 5 * time.Minute, time.Hour}

func (s *streamed) requireNewest(at time.Time) {
	s.t.Helper()
	_, keys, err := s.restore(at)
	require.NoError(s.t, err)
	require.Equal(s.t, s.c.values(), keys)
}

// TestBackupAfterAClockCorrectionIsNewest: the continuous backup has ended while the clock was ahead.
func TestBackupAfterAClockCorrectionIsNewest(t *testing.T) {
	for _, ahead := range clockErrors {
		t.Run(fmt.Sprint(ahead), func(t *testing.T) {
			s := startStream(t)
			s.advanceClock(ahead)
			wrong := s.seconds(2)
			s.advanceClock(-ahead)
			s.c.restart()
			s.c.put("corrected", "1")
			take(t, s.c, s.to)
			s.requireNewest(time.Time{})
			s.requireNewest(wrong[1].Add(time.Minute))
			s.requireMoments(wrong)
		})
	}
}

// TestSegmentAfterAClockCorrectionIsNewest: a plain backup was taken while the clock was ahead.
func TestSegmentAfterAClockCorrectionIsNewest(t *testing.T) {
	for _, ahead := range clockErrors {
		t.Run(fmt.Sprint(ahead), func(t *testing.T) {
			s := startStream(t)
			s.seconds(2)
			s.advanceClock(ahead)
			wrong := take(t, s.c, s.to).Moment
			s.advanceClock(-ahead)
			s.c.put("corrected", "1")
			s.cut()
			s.requireNewest(time.Time{})
			s.requireNewest(wrong.Add(time.Minute))
			s.requireMoments([]time.Time{wrong})
		})
	}
}

// TestBackupAfterARollbackIsNewest: its positions lie behind those of the last segment.
func TestBackupAfterARollbackIsNewest(t *testing.T) {
	s := startStream(t)
	disks := s.c.snapshot()
	s.seconds(5)
	s.c.setBack(disks)
	take(t, s.c, s.to)
	s.requireNewest(time.Time{})
}

func TestTimeThatHasPassedTwiceIsRefused(t *testing.T) {
	for _, ahead := range clockErrors {
		for name, saveAgain := range map[string]func(*streamed) time.Time{
			"plain backup": func(s *streamed) time.Time { return take(s.t, s.c, s.to).Moment },
			"new period": func(s *streamed) time.Time {
				_, err := s.saveCut(s.t.Context(), false)
				require.NoError(s.t, s.endPeriod(err))
				require.NoError(s.t, s.takeBackup(s.t.Context()))
				return s.seconds(1)[0]
			},
		} {
			t.Run(fmt.Sprint(ahead, " ", name), func(t *testing.T) {
				s := startStream(t)
				s.advanceClock(ahead)
				wrong := s.seconds(2)
				s.advanceClock(-ahead)
				s.c.put("corrected", "1")
				right := saveAgain(s)

				_, keys, err := s.restore(wrong[0].Add(500 * time.Millisecond))
				require.ErrorIs(t, err, archive.ErrAmbiguous)
				require.ErrorContains(t, err, archive.FormatMoment(wrong[0]))
				require.ErrorContains(t, err, archive.FormatMoment(right))
				require.Empty(t, keys)
				s.requireMoments([]time.Time{wrong[0], right}) // the remedies
			})
		}
	}
}

// TestLossIsFoundAfterAClockCorrection: the segments have the newest writes, although a backup has a later date.
func TestLossIsFoundAfterAClockCorrection(t *testing.T) {
	s := startStream(t)
	s.advanceClock(45 * time.Second)
	take(t, s.c, s.to)
	s.advanceClock(-45 * time.Second)
	disks := s.c.snapshot()
	last := s.seconds(2)[1]
	s.c.setBack(disks)
	take(t, s.c, s.to)
	losses, err := readback.HeldLosses(t.Context(), s.to, quiet)
	require.NoError(t, err)
	require.Len(t, losses, 1)
	require.Equal(t, last, losses[0].Before)
}
