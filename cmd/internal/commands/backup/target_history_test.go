package backup

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestBackupNoticesAnUnmountedDisk: as in the systemd unit, the target is one of the state directories.
func TestBackupNoticesAnUnmountedDisk(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "kring-backup")
	t.Setenv("STATE_DIRECTORY", disk+":"+disk+"-state")
	used, err := target.Open(disk, target.Options{})
	require.NoError(t, err)
	notes := new(kringv1.BackupNotes)
	fetchNotes := func() (*kringv1.BackupNotes, error) { return notes, nil }
	start := func(cluster string, newTarget bool) error {
		f := keysBackupFlags{targetHistory: newTargetHistory(""), newTarget: newTarget}
		return f.checkEmptyTarget(cluster, used, fetchNotes, func(text string) { t.Error(text) })
	}
	require.NoError(t, start("a", false))
	require.NoError(t, newTargetHistory("").add("a", used))
	require.NoError(t, os.RemoveAll(disk))
	for range 2 {
		require.ErrorContains(t, start("a", false), "check that its disk is mounted")
	}
	require.NoError(t, start("another cluster", false))
	require.NoError(t, start("a", true))

	t.Setenv("STATE_DIRECTORY", t.TempDir()) // another user, or a new container
	require.NoError(t, start("a", false))
	notes.UsedTargets = []uint64{newTargetHistory("").hash(used)}
	require.ErrorContains(t, start("a", false), "check that its disk is mounted")
}

func TestCoordinatorBackupNoticesAnUnmountedDisk(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	disk := filepath.Join(t.TempDir(), "disk")
	cmd := new(cobra.Command)
	cmd.SetOut(io.Discard)
	store := func(millis int64, newTarget bool) error {
		place, err := openStateLocation(disk+"/", target.Options{Timeout: time.Minute})
		require.NoError(t, err)
		place.newTarget = newTarget
		return place.store(t.Context(), cmd, []byte("state"), &kringv1.BackupHeader{ClusterId: "a", UnixMillis: millis})
	}
	require.NoError(t, store(1, false))
	require.NoError(t, store(2, false))
	require.NoError(t, os.RemoveAll(disk))
	require.ErrorContains(t, store(3, false), "check that its disk is mounted")
	require.NoDirExists(t, disk)
	require.NoError(t, store(4, true))
}
