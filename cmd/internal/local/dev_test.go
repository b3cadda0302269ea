package local

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// fake is a cluster of one member.
type fake struct{ running bool }

func (f *fake) Slow(string, bool) error { return nil }

func (f *fake) Kill(id string) error {
	if id != "n1" || !f.running {
		return errors.New("n1 is the only one")
	}
	f.running = false
	return nil
}

func (f *fake) Start(string) error { f.running = true; return nil }

func (f *fake) Add(context.Context) (string, error) { return "n2", nil }
func (f *fake) Heat(context.Context, bool) error    { return nil }
func (f *fake) Traffic(bool) error                  { return nil }
func (f *fake) Describe() any                       { return nil }

func (f *fake) Pids() map[string]int {
	if f.running {
		return map[string]int{"n1": 42}
	}
	return map[string]int{"n1": 0}
}

// runtimeDir creates a directory for the test's state files. Its path is short enough for a socket.
func runtimeDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kd")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	t.Setenv("XDG_RUNTIME_DIR", dir)
	return dir
}

func TestOrders(t *testing.T) {
	runtimeDir(t)
	_, err := FindDev("")
	require.ErrorContains(t, err, "no cluster runs")
	server, err := NewDevServer(DevState{Pid: os.Getpid(), Data: "/data", Processes: true}, &fake{running: true})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()

	state, err := FindDev("")
	require.NoError(t, err)
	require.Equal(t, map[string]int{"n1": 42}, state.Members)
	require.NoError(t, RequestMemberAction(ctx, state, ActionKill, "n1"))
	state, err = FindDev("/data")
	require.NoError(t, err)
	require.Equal(t, map[string]int{"n1": 0}, state.Members, "the file follows")
	require.ErrorContains(t, RequestMemberAction(ctx, state, ActionKill, "n1"), "only one")
	require.ErrorContains(t, RequestMemberAction(ctx, state, "dance", "n1"), `no order "dance"`)
	require.NoError(t, RequestMemberAction(ctx, state, ActionStart, "n1"))
	added, err := RequestAddNode(ctx, state)
	require.NoError(t, err)
	require.Equal(t, "n2", added)
	_, err = FindDev("/elsewhere")
	require.ErrorContains(t, err, "running: /data")

	cancel()
	require.NoError(t, <-ended)
	_, err = FindDev("")
	require.Error(t, err, "a cluster that stopped is not found")
}

// TestFindTakesNoUnrelatedCluster checks that FindDev without a path returns only a cluster that was started in the
// current directory, or has its data there.
func TestFindTakesNoUnrelatedCluster(t *testing.T) {
	runtimeDir(t)
	dir, err := stateDir()
	require.NoError(t, err)
	here, elsewhere, data := t.TempDir(), t.TempDir(), t.TempDir()
	one := DevState{Pid: os.Getpid(), Data: data, Folder: elsewhere}
	require.NoError(t, one.save(dir))

	t.Chdir(here)
	_, err = FindDev("")
	require.ErrorContains(t, err, "no cluster was started in "+here)
	require.ErrorContains(t, err, "running: "+data)
	for _, folder := range []string{elsewhere, data} {
		t.Chdir(folder)
		found, err := FindDev("")
		require.NoError(t, err)
		require.Equal(t, one, found)
	}
	t.Chdir(here)
	found, err := FindDev(data)
	require.NoError(t, err)
	require.Equal(t, one, found)

	second := DevState{Pid: os.Getppid(), Data: t.TempDir(), Folder: elsewhere}
	require.NoError(t, second.save(dir))
	t.Chdir(elsewhere)
	_, err = FindDev("")
	require.ErrorContains(t, err, "several clusters run")
	found, err = FindDev(second.Data)
	require.NoError(t, err)
	require.Equal(t, second, found)

	older := DevState{Pid: os.Getpid(), Data: data} // older releases did not write Folder
	require.NoError(t, older.save(dir))
	require.NoError(t, os.Remove(stateFile(dir, second.Pid)))
	_, err = FindDev("")
	require.Error(t, err)
}

func TestLeftoversOfTheDeadAreRemoved(t *testing.T) {
	runtimeDir(t)
	dir, err := stateDir()
	require.NoError(t, err)
	dead := DevState{Pid: 1 << 30, Data: "/data"} // above every real pid
	require.NoError(t, dead.save(dir))
	states, err := RunningDevs()
	require.NoError(t, err)
	require.Empty(t, states)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestADirectoryOthersCanReadIsRefused(t *testing.T) {
	base := runtimeDir(t)
	require.NoError(t, os.Mkdir(filepath.Join(base, "kring"), 0o700))
	require.NoError(t, os.Chmod(filepath.Join(base, "kring"), 0o755))
	_, err := stateDir()
	require.ErrorContains(t, err, "not a directory of this user alone")
}
