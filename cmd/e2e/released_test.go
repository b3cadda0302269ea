package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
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
	hash, err := exec.Command("git", "-C", repository, "rev-parse", "--verify", commit+"^{commit}").Output()
	if err != nil {
		t.Skip("this clone lacks the release's commit: git fetch --unshallow")
	}
	commit = strings.TrimSpace(string(hash))
	build, _ := released.LoadOrStore(commit, sync.OnceValues(func() (string, error) { return buildReleased(repository, commit) }))
	path, err := build.(func() (string, error))()
	require.NoError(t, err)
	return path
}

// released has the function that builds each commit once.
var released sync.Map

// buildReleased keeps its result in the user's cache directory, because a commit never changes.
func buildReleased(repository, commit string) (_ string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil { // the user has no home directory
		cache = scratch
	}
	dir := filepath.Join(cache, "kring-e2e", commit+"-"+runtime.Version()+"-"+runtime.GOARCH)
	path := filepath.Join(dir, "kring")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	work := fmt.Sprint(dir, ".", os.Getpid())
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	source, tar := filepath.Join(work, "source"), filepath.Join(scratch, commit+".tar")
	if err := os.MkdirAll(source, 0o750); err != nil {
		return "", err
	}
	for _, command := range []*exec.Cmd{
		exec.Command("git", "-C", repository, "archive", "-o", tar, commit),
		exec.Command("tar", "-xf", tar, "-C", source),
		exec.Command("go", "build", "-C", source, "-trimpath", "-buildvcs=false", withoutDWARF, "-o", filepath.Join(work, "kring"), "./cmd/kring"),
	} {
		if output, err := command.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", command.Args, err, output)
		}
	}
	if err := os.Rename(work, dir); err != nil && !errors.Is(err, os.ErrExist) { // another run may have been faster
		return "", err
	}
	return path, nil
}
