package backup

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// interruptRestore leaves a restore unfinished, with about a third of its keys written.
func interruptRestore(t *testing.T, into *model, from *memory, o readback.RestoreOptions) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Progress = func(phase string, done, total int64) {
		if phase == "restoring" && done > total/3 {
			cancel()
		}
	}
	_, err := readback.Restore(ctx, into, from, o)
	require.ErrorContains(t, err, "not complete")
	return err
}

// withoutCoordinators is a cluster whose coordinators do not answer.
type withoutCoordinators struct{ *model }

func (withoutCoordinators) UpdateNotes(context.Context, *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	return nil, errCut
}

func TestKeepSparesTheBackupOfAnUnfinishedRestore(t *testing.T) {
	c, to := backedUp(t)
	want := c.values()
	for key := range want {
		c.delete(key)
	}
	merge := restoringAll()
	merge.Merge = true // otherwise the cluster refuses backups meanwhile
	require.Error(t, interruptRestore(t, c, to, merge))

	o := taking()
	o.Full, o.Keep.Last = true, 1
	for _, cluster := range []archive.Cluster{c, withoutCoordinators{c}, c} {
		_, err := Take(t.Context(), cluster, to, o)
		require.NoError(t, err)
	}
	require.Equal(t, 2, requireMoments(t, c, to))
	_, err := readback.Restore(t.Context(), c, to, restoringAll())
	require.NoError(t, err)
	require.Equal(t, want, c.values())

	_, err = Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, 1, requireMoments(t, c, to))
}

// fullBackups adds full backups, and returns them.
func fullBackups(t *testing.T, c *model, to *memory, count int) (all []*TakeResult) {
	t.Helper()
	o := taking()
	o.Full = true
	for range count {
		c.churn(30)
		taken, err := Take(t.Context(), c, to, o)
		require.NoError(t, err)
		all = append(all, taken)
	}
	return all
}

func TestPruneSparesABackupFromTheStartOfItsRestore(t *testing.T) {
	for _, id := range []string{"source", "other"} {
		c, to := newModel("source", 2, 1), newMemory()
		oldest, into, o := fullBackups(t, c, to, 2)[0], c, restoringAll()
		if id != c.id {
			into = newModel(id, 2, 1)
		}
		o.At, o.Merge = oldest.Moment, true
		to.reading = func(name string) error {
			if !archive.DataNamePattern.MatchString(name) {
				return nil
			}
			to.reading = nil
			for _, asked := range []archive.Cluster{c, nil} {
				pruned, err := Prune(t.Context(), asked, to, quiet, Retention{Last: 1}, false)
				require.NoError(t, err)
				require.Empty(t, pruned.Deleted)
				_, err = Delete(t.Context(), asked, to, quiet, oldest.Moment, false)
				require.ErrorContains(t, err, "is not finished")
			}
			return nil
		}
		_, err := readback.Restore(t.Context(), into, to, o)
		require.NoError(t, err)
		pruned, err := Prune(t.Context(), nil, to, quiet, Retention{Last: 1}, false)
		require.NoError(t, err)
		require.Len(t, pruned.Deleted, 1)
	}
}

func TestLastIntactBackupStays(t *testing.T) {
	for _, incremental := range []bool{false, true} {
		c, to := newModel("source", 2, 1), newMemory()
		all := fullBackups(t, c, to, 3)
		intact, last := all[1], all[2]
		if incremental {
			c.churn(5)
			intact, last = last, take(t, c, to)
		}
		corrupt(to, last.Manifest.NewFiles()[0].Name) // unnoticed
		_, err := Prune(t.Context(), c, to, quiet, Retention{Last: 1}, false)
		require.NoError(t, err)
		_, err = Delete(t.Context(), c, to, quiet, intact.Moment, false)
		require.ErrorContains(t, err, "no other one is intact")
		_, err = Delete(t.Context(), c, to, quiet, last.Moment, false)
		require.NoError(t, err)
		require.Equal(t, 1, requireMoments(t, c, to))
		require.Len(t, to.files, len(intact.Manifest.Files)+2, "only the manifest and the writer stay beside the data")
	}
}

func TestKeepMakesRoomInAFullTarget(t *testing.T) {
	c, to := newModel("source", 2, 1), newMemory()
	fullBackups(t, c, to, 4)
	quota, before := len(to.files), maps.Clone(to.files)
	to.full = func() bool { return len(to.files) >= quota }
	pruned, err := Prune(t.Context(), c, to, quiet, Retention{Last: 1}, true)
	require.NoError(t, err)
	require.Len(t, pruned.Deleted, 3)
	require.Equal(t, before, to.files, "a dry run deletes nothing")
	o := taking()
	o.Keep.Last = 1
	taken, err := Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, 4, taken.Deleted)
}

// TestPruneBesideABackup prunes at every read of a backup, which must neither fail nor lose a file.
func TestPruneBesideABackup(t *testing.T) {
	c, to := newModel("source", 4, 1), newMemory()
	fullBackups(t, c, to, 2)
	const orphan = "data-AAAAAAAAAAAAAAAAAAAAAAAAAA.zst"
	to.files[orphan] = nil
	var prune func(string) error
	prune = func(name string) error {
		if !archive.ClaimFiles.Has(name) {
			return nil
		}
		to.reading = nil
		_, err := Prune(t.Context(), nil, to, quiet, Retention{Last: 1}, false)
		to.reading = prune
		return err
	}
	to.reading = prune
	fullBackups(t, c, to, 1)
	c.churn(30)
	take(t, c, to)
	to.reading = nil
	require.Equal(t, 1, requireMoments(t, c, to))
	require.NotContains(t, to.files, orphan)
}

func TestRetention(t *testing.T) {
	var backups []*archive.Summary // twice a day, from Wednesday, 1 January
	for at := time.Date(2025, 1, 1, 6, 0, 0, 0, time.UTC); at.Month() < time.March || at.Day() < 6; at = at.Add(12 * time.Hour) {
		backups = append(backups, &archive.Summary{Moment: at, State: archive.Complete})
	}
	kept := func(r Retention) string {
		obsolete, err := r.obsoleteBackups(backups)
		require.NoError(t, err)
		var text []string
		for _, info := range backups {
			if len(obsolete) > 0 && obsolete[0] == info {
				obsolete = obsolete[1:]
			} else {
				text = append(text, info.Moment.Format("01-02T15"))
			}
		}
		return strings.Join(text, " ")
	}
	require.Equal(t, "03-05T06 03-05T18", kept(Retention{Last: 2}))
	require.Equal(t, "03-04T18 03-05T06 03-05T18", kept(Retention{Within: 24 * time.Hour}))
	require.Equal(t, "03-03T18 03-04T18 03-05T18", kept(Retention{Daily: 3}))
	require.Equal(t, "02-23T18 03-02T18 03-05T18", kept(Retention{Weekly: 3}))
	require.Equal(t, "01-31T18 02-28T18 03-04T18 03-05T06 03-05T18", kept(Retention{Last: 2, Daily: 2, Monthly: 12}))
	backups[len(backups)-1].State = archive.Damaged
	require.Equal(t, "03-05T06 03-05T18", kept(Retention{Daily: 1}), "a damaged backup does not replace an intact one")
}

func TestDeleteUnfinished(t *testing.T) {
	c, to := backedUp(t)
	before := len(to.files)
	c.churn(200)
	to.full = func() bool { return len(to.files) >= before+4 }
	_, err := Take(t.Context(), c, to, taking())
	require.ErrorIs(t, err, target.ErrFull)
	_, err = DeleteUnfinished(t.Context(), to, quiet, false)
	require.NoError(t, err)
	require.Len(t, to.files, before)
	require.Equal(t, 1, requireMoments(t, c, to))
	_, err = DeleteUnfinished(t.Context(), to, quiet, false)
	require.ErrorIs(t, err, archive.ErrNoBackup)
}
