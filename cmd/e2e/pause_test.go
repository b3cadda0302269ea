package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

// pauseProcess sends SIGSTOP, and waits until all threads have stopped. The kernel gives the signal to one thread, and
// the others continue to answer requests until that one has run.
func pauseProcess(t *testing.T, pid int) {
	t.Helper()
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	await.Until(t, "all threads stop", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		require.NoError(t, err)
		return !slices.ContainsFunc(threads, func(name string) bool {
			status, err := os.ReadFile(name)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) { // the thread has ended
				return false
			}
			require.NoError(t, err)
			return !bytes.Contains(status, []byte("\nState:\tT"))
		})
	})
}
