package local

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestStuckOutput(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	there := func(name string) func() bool {
		return func() bool { _, err := os.Stat(in(name)); return err == nil }
	}
	p, err := StartProcess(Command{Name: "x", Binary: "/bin/sh", Log: in("log"), Piped: true, Args: []string{"-c", "cd " + dir +
		"; echo before; : >began; while [ ! -e go ]; do sleep 0.01; done; : >tried; echo meanwhile; : >written; exit 3"}})
	require.NoError(t, err)
	await.Until(t, "the first line", there("began"))
	stuck, err := p.OutputBlocked()
	require.NoError(t, err)
	require.False(t, stuck)
	require.NoError(t, p.BlockOutput())
	require.NoError(t, p.BlockOutput(), "once more is no error")
	require.NoError(t, os.WriteFile(in("go"), nil, 0o600))
	await.Until(t, "the second line", there("tried"))
	stuck, err = p.OutputBlocked()
	require.NoError(t, err)
	require.True(t, stuck)
	require.NoFileExists(t, in("written"))
	require.NoError(t, p.UnblockOutput())
	<-p.Done()
	require.FileExists(t, in("written"))
	require.ErrorContains(t, p.Err(), "exit status 3")
	log, err := os.ReadFile(in("log"))
	require.NoError(t, err)
	require.Equal(t, "before\nmeanwhile\n", string(log))
}

func TestOutputOfAProcessThatIsKilledWhileItIsStuck(t *testing.T) {
	p, err := StartProcess(Command{
		Name: "x", Binary: "/bin/sh", Log: filepath.Join(t.TempDir(), "log"), Piped: true, Args: []string{"-c", "while :; do echo x; done"},
	})
	require.NoError(t, err)
	require.NoError(t, p.BlockOutput())
	require.NoError(t, p.Kill())
}
