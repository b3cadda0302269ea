package backup

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// interruptRestore leaves a restore unfinished, with about a third of its keys written.
func interruptRestore(t *testing.T, into *model, from *memory, o RestoreOptions) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Progress = func(phase string, done, total int64) {
		if phase == "restoring" && done > total/3 {
			cancel()
		}
	}
	_, err := Restore(ctx, into, from, o)
	require.ErrorContains(t, err, "not complete")
	return err
}

// withoutCoordinators is a cluster whose coordinators do not answer.
type withoutCoordinators struct{ *model }

func (withoutCoordinators) Note(context.Context, *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	return nil, errCut
}

func TestKeepSparesTheBackupOfAnUnfinishedRestore(t *testing.T) {
	c, to := backedUp(t)
	want := c.values()
	for key := range want {
		c.delete(key)
	}
	require.Error(t, interruptRestore(t, c, to, restoringAll()))

	o := taking()
	o.Full, o.Keep = true, 1
	for _, cluster := range []Cluster{c, withoutCoordinators{c}, c} {
		_, err := Take(t.Context(), cluster, to, o)
		require.NoError(t, err)
	}
	require.Equal(t, 2, requireMoments(t, c, to))
	_, err := Restore(t.Context(), c, to, restoringAll())
	require.NoError(t, err)
	require.Equal(t, want, c.values())

	_, err = Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, 1, requireMoments(t, c, to))
}
