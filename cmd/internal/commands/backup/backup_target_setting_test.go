package backup

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// A file in the place of backup-target would stop the backups of the keys.
func TestBackupTargetIsNeverAFile(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "backups")
	location, err := chooseStateLocation(nil, missing)
	require.NoError(t, err)
	place, err := openStateLocation(location, target.Options{Timeout: time.Minute})
	require.NoError(t, err)
	require.NotNil(t, place.target)

	location, err = chooseStateLocation([]string{"-"}, missing)
	require.NoError(t, err)
	require.Equal(t, "-", location, "the argument overrides the setting")
	_, err = chooseStateLocation(nil, "")
	require.ErrorContains(t, err, "TARGET is missing")
}
