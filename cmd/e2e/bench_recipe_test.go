package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestBenchFailsAJobInAnOutage follows the recipe of docs/measuring.md with a harmless change, one that fails, and one that freezes the cluster.
func TestBenchFailsAJobInAnOutage(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	kring, err := binary()
	require.NoError(t, err)
	d, dir := startDev(t, "--nodes", "1"), t.TempDir()
	recipes := slices.DeleteFunc(blocks(t, "docs/measuring.md", "sh"), func(code string) bool { return !strings.Contains(code, "./change.sh") })
	require.Len(t, recipes, 1)
	job := func(recipe, change string) (string, int) {
		// The change ends when the run has written four more seconds.
		change += "\nlines=$(($(wc -l <run.csv) + 4))\nuntil [ $(wc -l <run.csv) -ge $lines ]; do sleep 0.1; done\n"
		require.NoError(t, os.WriteFile(filepath.Join(dir, "change.sh"), []byte("#!/bin/sh\n"+change), 0o700))
		cmd := exec.CommandContext(t.Context(), "sh", "-c", recipe)
		cmd.Dir, cmd.Env = dir, append(slices.Clone(d.env), "PATH="+filepath.Dir(kring)+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		require.NotNil(t, cmd.ProcessState, "%v", err)
		return string(out), cmd.ProcessState.ExitCode()
	}

	// On a busy machine, a healthy cluster may miss the limits of speed.
	lenient := strings.NewReplacer("--min-rate 200", "--min-rate 1", "--max-p99 1s", "--max-p99 1m").Replace(recipes[0])
	out, code := job(lenient, "exit 7")
	require.Equal(t, 7, code, out)
	out, code = job(lenient, "")
	require.Equal(t, exit.OK, code, out)
	require.Equal(t, 3, strings.Count(out, "threshold met"), out)

	out, code = job(recipes[0], fmt.Sprint("kill -STOP ", d.cmd.Process.Pid))
	require.Equal(t, exit.Failed, code, out)
	require.Equal(t, 4, strings.Count(out, "threshold MISSED"), out)
	require.Contains(t, out, " hanging")
	require.FileExists(t, filepath.Join(dir, "run.html"))
}
