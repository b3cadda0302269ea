package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/sheet"
)

func TestAMissStaysUntilTheCodeChanges(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	git := func(args ...string) {
		cmd := exec.Command("git", append([]string{"-c", "user.name=t", "-c", "user.email=t@example.org"}, args...)...)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	publish := func(p99, met string) { write("page.md", "| p99 | met |\n|---|---|\n| "+p99+" | "+met+" |\n") }
	publish("9 ms", sheet.MetCell(false))
	write("node.go", "slow")
	write("node_test.go", "a test")
	git("init")
	git("add", ".")
	git("commit", "-m", "Publish a miss")

	publish("8 ms", sheet.MetCell(false))
	require.NoError(t, checkMissesStay(dir, "."), "a new run may replace a miss by another one")
	publish("2 ms", sheet.MetCell(true))
	require.ErrorContains(t, checkMissesStay(dir, "."), "page.md misses fewer goals")
	write("node_test.go", "another test")
	require.ErrorContains(t, checkMissesStay(dir, "."), "the code is the same")
	write("node.go", "fast")
	require.NoError(t, checkMissesStay(dir, "."))
}
