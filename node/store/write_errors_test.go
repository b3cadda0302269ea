package store_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// The caller of an install only tries again, so the store itself must notice the error.
func TestFailedWriteOfAnInstallStopsTheStore(t *testing.T) {
	for _, file := range []string{"incoming-", "SYNCED"} {
		for errno, stops := range map[syscall.Errno]bool{syscall.EIO: true, syscall.ENOTSUP: true, syscall.ENOSPC: false} {
			var stopped atomic.Bool
			options := storetest.Small()
			options.OnStop = func(error) { stopped.Store(true) }
			options.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if strings.Contains(op.Path, file) && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
					return errno
				}
				return nil
			}))
			s, err := store.New("node", options)
			require.NoError(t, err)
			h := storetest.NewHandle(t, s)
			h.Write(5, storetest.Put(1, 1, "key", strings.Repeat("v", 40<<10)))
			snapshot, err := h.Snapshot(5)
			require.NoError(t, err)
			items, err := snapshot.Next(nil, 1<<20)
			require.NoError(t, err)
			install, err := h.Install(6)
			require.NoError(t, err)
			require.ErrorIs(t, errors.Join(install.Add(items), install.Finish()), errno)
			require.Equal(t, stops, stopped.Load(), "%s: %v", file, errno)
			require.NoError(t, errors.Join(snapshot.Close(), h.Close()))
		}
	}
}
