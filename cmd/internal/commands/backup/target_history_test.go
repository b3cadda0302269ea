package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// TestScheduleNoticesAnUnmountedDisk: as in the systemd unit, the target is one of the state directories.
func TestScheduleNoticesAnUnmountedDisk(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "kring-backup")
	t.Setenv("STATE_DIRECTORY", disk+":"+disk+"-state")
	used, err := target.Open(disk, target.Options{})
	require.NoError(t, err)
	var said string
	start := func(f keysBackupFlags, cluster string) error {
		f.targetHistory = newTargetHistory("")
		return f.checkEmptyTarget(cluster, used, func(text string) { said = text })
	}
	schedule := keysBackupFlags{scheduled: true}
	for _, again := range []keysBackupFlags{{scheduled: true, newTarget: true}, {}} {
		require.NoError(t, start(schedule, "a"))
		require.NoError(t, newTargetHistory("").add("a", used))
		require.NoError(t, os.RemoveAll(disk))
		require.ErrorContains(t, start(schedule, "a"), "check that its disk is mounted")
		require.NoError(t, start(schedule, "another cluster"))
		require.NoError(t, start(again, "a"))
		require.Equal(t, again.newTarget, said == "", "a single backup only warns")
	}
}
