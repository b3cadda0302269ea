package faultdir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAKeptListingHidesNoFault(t *testing.T) {
	dir := t.TempDir()
	d, fault := Dir(dir), filepath.Join(dir, "read-EIO")
	modified := func(at time.Time) { require.NoError(t, os.Chtimes(dir, at, at)) }
	modified(time.Now().Add(-time.Hour))
	require.NoError(t, d.Fail("read", "a"))
	require.NoError(t, os.WriteFile(fault, nil, 0o600))
	recent := time.Now().Add(time.Hour) // stays recent on a slow machine
	modified(recent)
	require.ErrorIs(t, d.Fail("read", "a"), syscall.EIO)
	require.NoError(t, os.Remove(fault))
	modified(recent)
	require.NoError(t, d.Fail("read", "a"), "two changes had the same time")
}
