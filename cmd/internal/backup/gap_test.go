package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
)

// restoreElsewhere restores a time into another cluster, which proves nothing about the source. It also returns the
// warnings.
func (s *streamed) restoreElsewhere(at time.Time) (keys map[string]string, warnings string) {
	s.t.Helper()
	into, o := newModel("elsewhere", 1, 1), restoringAll()
	o.At, o.Versions, o.Notify = at, readback.VersionsKeep, func(text string) { warnings += text }
	_, err := readback.Restore(s.t.Context(), into, s.to, o)
	require.NoError(s.t, err)
	return into.values(), warnings
}

func (s *streamed) advanceClock(by time.Duration) time.Time {
	s.c.millis += by.Milliseconds()
	return archive.TimeFromMillis(s.c.millis)
}

// TestSkippedTimeIsAGap: the clock jumps forward on an idle cluster. It is corrected, and a key is written.
func TestSkippedTimeIsAGap(t *testing.T) {
	const jump = 30 * 24 * time.Hour
	for name, afterJump := range map[string]func(*streamed){
		"cut":             func(s *streamed) { s.cut() },
		"restart and cut": func(s *streamed) { s.restart(); s.cut() },
		"backup":          func(s *streamed) { require.NoError(s.t, s.takeBackup(s.t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			s := startStream(t)
			s.seconds(2)
			s.advanceClock(jump)
			afterJump(s)
			s.advanceClock(-jump)
			old := s.c.values()
			s.c.put("new", "1")
			afterWrite := s.advanceClock(time.Minute)
			take(t, s.c, s.to)

			keys, warnings := s.restoreElsewhere(afterWrite)
			require.Equal(t, old, keys)
			require.Contains(t, warnings, "no moment between")
			keys, _ = s.restoreElsewhere(s.advanceClock(time.Minute))
			require.Equal(t, s.c.values(), keys, "the backup after the correction is newer than the period")
		})
	}
}

// TestUndoneWritesAreAGap: during a pause, a key is written, and all disks are set back to the last cut.
func TestUndoneWritesAreAGap(t *testing.T) {
	s := startStream(t)
	s.seconds(2)
	disks := s.c.snapshot()
	s.c.put("undone", "1")
	afterWrite := s.advanceClock(time.Minute)
	s.advanceClock(time.Minute)
	s.c.setBack(disks)
	s.cut()
	_, warnings := s.restoreElsewhere(afterWrite)
	require.Contains(t, warnings, "no moment between")
}

func TestShortPauseOfAnIdleClusterIsNoGap(t *testing.T) {
	s := startStream(t)
	s.seconds(2)
	old := s.c.values()
	inPause := s.advanceClock(4 * time.Minute)
	s.advanceClock(5 * time.Minute)
	s.c.failOver()
	s.restart()
	s.cut()
	for range 5 { // the limit applies between two cuts, and not to the whole idle time
		s.advanceClock(4 * time.Minute)
		s.cut()
	}
	s.seconds(1)
	require.Len(t, s.periods(true), 1)
	keys, warnings := s.restoreElsewhere(inPause)
	require.Equal(t, old, keys)
	require.Empty(t, warnings)
}

// TestIdleTimeBeforeAKillIsNoGap: the host of a continuous backup and of all nodes crashes between two idle segments.
func TestIdleTimeBeforeAKillIsNoGap(t *testing.T) {
	for name, stale := range map[string]bool{"current marker": false, "marker of an earlier segment": true} {
		t.Run(name, func(t *testing.T) {
			s := startStream(t)
			s.seconds(2)
			idle := s.advanceClock(time.Minute)
			s.cut()
			saved, end := s.outbox.savedPosition()
			if stale {
				end.Count--
			}
			marker := fmt.Appendf(nil, archive.IdleMarkerLayout, end.Folder, end.Count, saved)
			require.NoError(t, s.to.Put(t.Context(), archive.IdleMarkerName, marker))
			s.advanceClock(time.Minute)
			s.c.restart()
			s.restart()
			s.cut()
			keys, warnings := s.restoreElsewhere(idle)
			require.Equal(t, s.c.values(), keys)
			require.Equal(t, stale, warnings != "", warnings)
		})
	}
}

// TestIdleMarkerFromTheFutureIsIgnored: the clock jumps forward, the continuous backup is killed, and the clock is
// corrected. A key is written at a time that the marker calls idle.
func TestIdleMarkerFromTheFutureIsIgnored(t *testing.T) {
	s := startStream(t)
	s.seconds(2)
	_, end := s.outbox.savedPosition()
	future := s.c.millis + (3 * time.Minute).Milliseconds()
	marker := fmt.Appendf(nil, archive.IdleMarkerLayout, end.Folder, end.Count, future)
	require.NoError(t, s.to.Put(t.Context(), archive.IdleMarkerName, marker))
	s.restart()
	s.c.put("new", "1")
	s.cut()
	keys, _ := s.restoreElsewhere(archive.TimeFromMillis(s.c.millis))
	require.Equal(t, s.c.values(), keys)
	require.Len(t, s.periods(false), 1)
}
