package spawn_test

import (
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/spawn"
)

// TestBatch checks that UseBatchScheduling applies to all existing and later threads and to child processes.
func TestBatch(t *testing.T) {
	done := make(chan struct{})
	defer close(done)
	thread := func() {
		ready := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread() // otherwise the thread would end while the next run lists it
			close(ready)
			<-done
		}()
		<-ready
	}
	thread()
	require.NoError(t, spawn.UseBatchScheduling())
	thread()
	threads, err := os.ReadDir("/proc/self/task")
	require.NoError(t, err)
	require.Greater(t, len(threads), 2)
	for _, entry := range threads {
		id, err := strconv.Atoi(entry.Name())
		require.NoError(t, err)
		require.Equal(t, uint32(unix.SCHED_BATCH), policy(t, id), "thread %d", id)
	}

	var out strings.Builder
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	cmd.Stdout = &out
	require.NoError(t, spawn.Start(cmd))
	require.Equal(t, uint32(unix.SCHED_BATCH), policy(t, cmd.Process.Pid))
	require.NoError(t, in.Close())
	require.NoError(t, cmd.Wait())
}

func policy(t *testing.T, id int) uint32 {
	t.Helper()
	attributes, err := unix.SchedGetAttr(id, 0)
	require.NoError(t, err)
	return attributes.Policy
}
