package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every build works with the members, data and interfaces of all releases. The tests use the first and the newest one.
// KRING_E2E_RELEASE names another release in place of the first.
var firstRelease = cmp.Or(os.Getenv("KRING_E2E_RELEASE"), "3509a74436a8a15430d1de5133261cfeeb50c27d")

const newestRelease = "dff0563d2975a975597ac7d837c7d5cb2a3c9d07"

// releasedBinary returns kring as of a commit, built from the repository's history. Its source is beside it, in "source".
func releasedBinary(t *testing.T, commit string) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Skip("this is no clone, so no release can be built")
	}
	repository := string(root[:len(root)-1])
	if exec.Command("git", "-C", repository, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skip("this clone lacks the release's commit: git fetch --unshallow")
	}
	build, _ := released.LoadOrStore(commit, sync.OnceValues(func() (string, error) { return buildReleased(repository, commit) }))
	path, err := build.(func() (string, error))()
	require.NoError(t, err)
	return path
}

// released has the function that builds each commit once.
var released sync.Map

func buildReleased(repository, commit string) (string, error) {
	dir := filepath.Join(scratch, "released-"+commit)
	source, tar, path := filepath.Join(dir, "source"), filepath.Join(dir, "source.tar"), filepath.Join(dir, "kring")
	if err := os.MkdirAll(source, 0o750); err != nil {
		return "", err
	}
	for _, command := range []*exec.Cmd{
		exec.Command("git", "-C", repository, "archive", "-o", tar, commit),
		exec.Command("tar", "-xf", tar, "-C", source),
		exec.Command("go", "build", "-C", source, "-trimpath", "-o", path, "./cmd/kring"),
	} {
		if output, err := command.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", command.Args, err, output)
		}
	}
	return path, nil
}
