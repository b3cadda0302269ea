package netns

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestCuts(t *testing.T) {
	if err := CheckSupported(); err != nil {
		t.Skip(err)
	}
	// If the machine's interfaces change, Chromium aborts its requests in the tests of other packages. So the bridge gets a
	// namespace of its own, which ends with this thread.
	runtime.LockOSThread()
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	n, err := New([]string{"a", "b", "c"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	passes := func(from, to string, want bool) {
		t.Helper()
		have, err := n.Passes(from, to)
		require.NoError(t, err)
		require.Equal(t, want, have, "%s to %s", from, to)
	}
	passes("a", "b", true)
	passes("b", "a", true)
	require.NoError(t, n.Cut("a", "b"))
	passes("a", "b", false)
	passes("b", "a", true)
	passes("a", "c", true)
	require.NoError(t, n.Cut("b", "a"))
	passes("b", "a", false)
	require.NoError(t, n.Mend("a", "b"))
	passes("a", "b", true)
	passes("b", "a", false)
	require.NoError(t, n.Mend("b", "a"))
	require.NoError(t, n.Mend("b", "a"), "once more is no error")
	passes("b", "a", true)
}

func TestLeftoversAreRemoved(t *testing.T) {
	if err := CheckSupported(); err != nil {
		t.Skip(err)
	}
	// The pid is above every real one.
	const namespace = namespacePrefix + "99999999-0"
	require.NoError(t, runIP("netns", "add", namespace))
	require.NoError(t, removeLeftovers())
	require.Error(t, runIP("netns", "del", namespace))
}
