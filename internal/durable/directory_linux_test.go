package durable

import (
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDirectoryThatCannotSync(t *testing.T) {
	const withoutSync, withSync = "/proc", "/dev/shm"
	require.NoError(t, syncDirectory(withoutSync))
	for _, errno := range []syscall.Errno{syscall.EINVAL, syscall.ENOTSUP, syscall.ENOSYS} {
		require.True(t, isDirSyncUnsupported(withoutSync, &fs.PathError{Err: errno}), errno)
		require.False(t, isDirSyncUnsupported(withSync, &fs.PathError{Err: errno}), errno)
	}
	require.False(t, isDirSyncUnsupported(withoutSync, &fs.PathError{Err: syscall.EIO}))
}
