package breakage

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/faultdir"
)

func TestSyncs(t *testing.T) {
	s := FaultFiles{Dir: t.TempDir()}
	require.NoError(t, s.MakeMemberDir("n1"))
	require.NoError(t, s.MendSyncs("n1"), "nothing is broken")
	require.NoError(t, s.FailSyncs("n1"))
	require.FileExists(t, filepath.Join(s.MemberDir("n1"), "sync-error"))
	require.NoError(t, s.HangSyncs("n1"))
	require.FileExists(t, filepath.Join(s.MemberDir("n1"), "sync-hang"))
	require.NoError(t, s.MendSyncs("n1"))
	left, err := filepath.Glob(filepath.Join(s.MemberDir("n1"), "*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestMembersMeetTheFaults checks that package faultdir, which members use, obeys the files that Syncs writes.
func TestMembersMeetTheFaults(t *testing.T) {
	s := FaultFiles{Dir: t.TempDir()}
	require.NoError(t, s.MakeMemberDir("n1"))
	member := faultdir.Dir(s.MemberDir("n1"))
	require.NoError(t, s.FailDisk("n1", "rename", "EACCES", true))
	what, err := s.Struck("n1")
	require.NoError(t, err)
	require.Empty(t, what)
	require.ErrorIs(t, member.Fail("rename", "x"), syscall.EACCES)
	require.NoError(t, member.Fail("rename", "x"))
	what, err = s.Struck("n1")
	require.NoError(t, err)
	require.Contains(t, what, "rename x")

	require.NoError(t, s.SetClock("n1", -time.Hour))
	read, err := s.ClockRead("n1")
	require.NoError(t, err)
	require.False(t, read)
	require.Equal(t, -time.Hour, member.ClockAhead())
	read, err = s.ClockRead("n1")
	require.NoError(t, err)
	require.True(t, read)
	require.NoError(t, s.MendDisk("n1"))
	require.Equal(t, -time.Hour, member.ClockAhead(), "the clock is no disk")
	require.NoError(t, s.SetClock("n1", 0))
	require.Zero(t, member.ClockAhead())
	_, err = os.Stat(filepath.Join(s.MemberDir("n1"), faultdir.Clock))
	require.ErrorIs(t, err, os.ErrNotExist)
}
