package backup

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestMergeAfterALossNamesTheMomentThatHasTheKeys(t *testing.T) {
	c, to := newModel("source", 3, 1), newMemory()
	c.churn(50)
	take(t, c, to)
	keys := c.values()
	c.recover(0)
	take(t, c, to)
	o := restoringAll()
	o.Merge = true
	_, err := readback.Restore(t.Context(), c, to, o)
	words := regexp.MustCompile(`(?m)^kring restore memory --merge --at (\S+)$`).FindStringSubmatch(fmt.Sprint(err))
	require.NotNil(t, words, err)
	_, err = readback.Restore(t.Context(), newModel("new", 1, 1), to, o)
	require.NoError(t, err, "another cluster gets only a warning")

	before, err := time.Parse(time.RFC3339, words[1])
	require.NoError(t, err)
	o.At = before
	result, err := readback.Restore(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, keys, c.values())
	require.Len(t, result.Held, 1)

	_, err = Release(t.Context(), nil, to, quiet, before.Add(-time.Second))
	require.ErrorIs(t, err, archive.ErrNoBackup)
	_, err = Release(t.Context(), nil, to, quiet, before)
	require.NoError(t, err)
	o.At = time.Time{}
	_, err = readback.Restore(t.Context(), c, to, o)
	require.NoError(t, err)
}

// TestLogsThatProveNothingShowALossOnlyIfTheDisksWereSetBack has logs that are longer than before, and trimmed.
func TestLogsThatProveNothingShowALossOnlyIfTheDisksWereSetBack(t *testing.T) {
	for _, kind := range []string{"", archive.LossByRollback} {
		c, to := newModel("source", 3, 1), newMemory()
		c.churn(50)
		old := c.snapshot()
		c.churn(5)
		take(t, c, to)
		c.restart()
		c.newest = 0 // the coordinators have not heard of the backup
		if kind != "" {
			c.setBack(old)
		}
		c.churn(100)
		trimLogs(c)
		taken, err := Take(t.Context(), c, to, taking())
		require.NoError(t, err)
		require.Equal(t, kind, taken.Follows)
	}
}

func TestRestoreThatOnlyRestoredCoordinatorsRememberNeedsItsMoment(t *testing.T) {
	c, to := newModel("source", 3, 1), newMemory()
	c.churn(50)
	first, err := Take(t.Context(), c, to, taking())
	require.NoError(t, err)
	o := restoringAll()
	o.Merge, o.Overwrite = true, true
	c.notes[""] = &kringv1.RestoreNote{Options: o.Hash(), MomentUnixMillis: first.Moment.UnixMilli(), Partitions: 3, Inherited: true}
	_, err = readback.Restore(t.Context(), c, to, o)
	require.ErrorContains(t, err, "\nkring restore --abandon --to-prefix ''")
	require.Zero(t, c.restored)
	o.At = first.Moment
	_, err = readback.Restore(t.Context(), c, to, o)
	require.NoError(t, err)
}

// TestInterruptedBackupHoldsEveryEnd has a backup that is dated before the end of the continuous backup, although it is newer.
func TestInterruptedBackupHoldsEveryEnd(t *testing.T) {
	s := startStream(t)
	c, to := s.c, s.to
	old := c.snapshot()
	c.churn(20)
	_, err := s.saveCut(t.Context(), true)
	require.NoError(t, err)
	c.millis -= time.Hour.Milliseconds()
	c.churn(20)
	last := take(t, c, to)
	c.logs, c.run = old.logs, c.run+1
	_, _, err = newBackupRun(t.Context(), c, to, taking()).begin(t.Context())
	require.NoError(t, err)
	c.churn(200)
	trimLogs(c)
	losses := take(t, c, to).Manifest.Losses
	require.Len(t, losses, 2)
	require.Equal(t, last.Moment, losses[1].Before)
}

// TestLossStaysHeldAfterTheClockWasBehind has more backups than a new one usually reads.
func TestLossStaysHeldAfterTheClockWasBehind(t *testing.T) {
	c, to := backedUp(t)
	for range archive.MaxNearbyManifests {
		take(t, c, to)
	}
	require.NotContains(t, to.files, archive.MisdatedMarker)
	c.millis -= time.Hour.Milliseconds()
	old := c.snapshot()
	c.put("lost", "value")
	before := take(t, c, to).Moment
	c.setBack(old)
	after := take(t, c, to)
	require.Equal(t, archive.LossByRollback, after.Follows)
	newest, err := readback.Restore(t.Context(), newModel("new", 1, 1), to, restoringAll())
	require.NoError(t, err)
	require.Equal(t, after.Moment, newest.Moment)

	c.millis += 2 * time.Hour.Milliseconds()
	delete(to.files, archive.MisdatedMarker)
	require.Empty(t, take(t, c, to).Manifest.Losses, "this backup has not seen the loss")
	losses, err := readback.HeldLosses(t.Context(), to, quiet)
	require.NoError(t, err)
	require.Len(t, losses, 1)
	for _, kept := range []int{3, 1} {
		pruned, err := Prune(t.Context(), c, to, quiet, Retention{Last: 1}, true)
		require.NoError(t, err)
		require.Equal(t, kept, pruned.Kept)
		_, err = Release(t.Context(), nil, to, quiet, before)
		require.NoError(t, err)
	}
}

// A new copy cannot prove a mark, because it has no history. At any call, an older copy takes over from it.
func TestFailoverFromACopyWithoutHistoryIsNoLoss(t *testing.T) {
	for calls := range 30 {
		c, to := backedUp(t)
		c.failOver()
		trimLogs(c)
		c.between = func() {
			calls--
			if calls == 0 {
				for i := range c.logs {
					c.logs[i].trim = 0
				}
				c.failOver()
			}
		}
		require.Empty(t, take(t, c, to).Follows)
	}
}

func TestReleaseBeforeTheNextBackup(t *testing.T) {
	for _, again := range []bool{false, true} {
		c, to := backedUp(t)
		at := archive.TimeFromMillis(c.millis)
		_, err := Release(t.Context(), c, to, quiet, at)
		require.ErrorContains(t, err, "shows no loss")
		c.recover(0)
		_, err = Release(t.Context(), nil, to, quiet, at)
		require.ErrorContains(t, err, "take a backup first")
		for _, first := range []bool{true, false} {
			held, err := Release(t.Context(), c, to, quiet, at)
			require.NoError(t, err)
			require.Equal(t, first, held)
		}
		if again {
			c.recover(1)
		}
		require.Equal(t, again, take(t, c, to).Follows != "")
		held, err := Release(t.Context(), nil, to, quiet, at)
		require.NoError(t, err)
		require.Equal(t, again, held)
	}
}
