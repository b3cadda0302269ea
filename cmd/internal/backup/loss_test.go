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

	_, err = Release(t.Context(), to, quiet, before.Add(-time.Second))
	require.ErrorIs(t, err, archive.ErrNoBackup)
	_, err = Release(t.Context(), to, quiet, before)
	require.NoError(t, err)
	o.At = time.Time{}
	_, err = readback.Restore(t.Context(), c, to, o)
	require.NoError(t, err)
}

// TestLogsThatProveNothingShowALossOnlyIfTheCoordinatorsHaveForgottenTheBackup has logs that are longer than before, and trimmed.
func TestLogsThatProveNothingShowALossOnlyIfTheCoordinatorsHaveForgottenTheBackup(t *testing.T) {
	for _, kind := range []string{"", archive.Rollback} {
		c, to := newModel("source", 3, 1), newMemory()
		c.churn(50)
		old := c.snapshot()
		c.churn(5)
		take(t, c, to)
		c.restart()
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
