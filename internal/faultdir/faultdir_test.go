package faultdir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFail(t *testing.T) {
	for _, test := range []struct {
		name, lines, operation string
		want                   error
	}{
		{"open-EMFILE", "", "open", syscall.EMFILE},
		{"open-EMFILE", "", "read", nil},
		{"open-EMFILE", "/log/", "open", nil},
		{"rename-EROFS", "/elsewhere/\n/data/\n", "rename", syscall.EROFS},
		{"any-EDQUOT", "", "remove", syscall.EDQUOT},
		{"no-space", "", "create", syscall.ENOSPC},
		{"no-space", "", "sync", nil},
		{"sync-error", "", "sync", syscall.EIO},
		{"sync-hang", "", "sync", nil},
		{"open-NONSENSE", "", "open", nil},
	} {
		d := Dir(t.TempDir())
		require.NoError(t, d.Fail(test.operation, "/data/x"))
		require.NoError(t, os.WriteFile(filepath.Join(string(d), test.name), []byte(test.lines), 0o600))
		err := d.Fail(test.operation, "/data/x")
		require.ErrorIs(t, err, test.want, test.name)
		struck, missing := os.ReadFile(filepath.Join(string(d), test.name+TriggeredSuffix))
		if test.want == nil {
			require.ErrorIs(t, missing, os.ErrNotExist)
			continue
		}
		require.NoError(t, missing)
		require.Equal(t, test.operation+" /data/x", string(struck))
	}
}

func TestOnce(t *testing.T) {
	d := Dir(t.TempDir())
	require.NoError(t, os.WriteFile(filepath.Join(string(d), "read-EIO"+OnceSuffix), nil, 0o600))
	require.ErrorIs(t, d.Fail("read", "x"), syscall.EIO)
	require.NoError(t, d.Fail("read", "x"))
	require.FileExists(t, filepath.Join(string(d), "read-EIO"+TriggeredSuffix))
}

func TestClockAhead(t *testing.T) {
	d := Dir(t.TempDir())
	require.Zero(t, d.ClockAhead())
	require.NoError(t, os.WriteFile(filepath.Join(string(d), Clock), []byte("-30m\n"), 0o600))
	require.Equal(t, -30*time.Minute, d.ClockAhead())
	require.FileExists(t, filepath.Join(string(d), Clock+TriggeredSuffix))
}
